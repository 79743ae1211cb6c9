# This project builds outside the LoomCache source tree. It needs an installed LoomCache:
#   cmake -S . -B build -D CMAKE_PREFIX_PATH=/where/loomcache/is && cmake --build build
cmake_minimum_required(VERSION 4.4)
project(discovery_etcd LANGUAGES C)

set(CMAKE_C_STANDARD 23)
if(NOT CMAKE_BUILD_TYPE)
    set(CMAKE_BUILD_TYPE Release)
endif()

find_package(LoomCache 1 REQUIRED)
find_package(PkgConfig REQUIRED)
pkg_check_modules(LIBRARIES REQUIRED IMPORTED_TARGET libcurl>=7.87 jansson libcrypto)
# The installed example has its own copy of the HTTP client. The source tree has only the original.
find_path(HELPERS http_client.c REQUIRED NO_DEFAULT_PATH
          PATHS ${PROJECT_SOURCE_DIR} ${PROJECT_SOURCE_DIR}/../../plugins/common)

loomcache_add_plugin(discovery_etcd etcd.c ${HELPERS}/http_client.c LIBS PkgConfig::LIBRARIES)
target_include_directories(discovery_etcd PRIVATE ${HELPERS})
