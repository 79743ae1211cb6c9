# This project builds outside the LoomCache source tree. It needs only an installed LoomCache:
#   cmake -S . -B build -D CMAKE_PREFIX_PATH=/where/loomcache/is && cmake --build build
cmake_minimum_required(VERSION 4.4)
project(eviction_random LANGUAGES C CXX)

set(CMAKE_C_STANDARD 23)
set(CMAKE_CXX_STANDARD 23)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)
if(NOT CMAKE_BUILD_TYPE)
    set(CMAKE_BUILD_TYPE Release)
endif()

find_package(LoomCache 1 REQUIRED)
loomcache_add_plugin(eviction_random_c random.c)
loomcache_add_plugin(eviction_random_cpp random.cpp)
