# Usage: cmake -D list=FILE -D output=FILE -P embed.cmake
# This script writes the C source of console_files[] (files.h). Each line of the list is a path, or
# NAME=PATH. An empty path results in an empty file.
file(STRINGS ${list} lines)
set(arrays "")
set(entries "")
set(i 0)
foreach(path IN LISTS lines)
    cmake_path(GET path FILENAME name)
    if(path MATCHES "^([^/=]+)=(.*)$")
        set(name ${CMAKE_MATCH_1})
        set(path "${CMAKE_MATCH_2}")
    endif()
    set(bytes "")
    if(NOT path STREQUAL "")
        set(bytes "#embed \"${path}\" suffix(,)\n")
    endif()
    string(APPEND arrays "static const unsigned char file_${i}[] = {\n${bytes}0};\n")
    string(APPEND entries "    {\"${name}\", file_${i}, sizeof file_${i} - 1},\n")
    math(EXPR i "${i} + 1")
endforeach()
file(WRITE ${output} "#include \"plugins/internal/console/files.h\"\n${arrays}"
     "const struct console_file console_files[] = {\n${entries}    {0}};\n")
