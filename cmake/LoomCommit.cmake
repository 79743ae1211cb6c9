# Every build runs this script in the source directory, to define version_commit[] in the C file
# `output`. The file is written only if it changes, and then only the programs are linked again.
cmake_minimum_required(VERSION 4.4)

function(loom_git variable)
    execute_process(COMMAND git --no-optional-locks --git-dir=.git ${ARGN}
                    OUTPUT_VARIABLE text ERROR_QUIET)
    set(${variable} "${text}" PARENT_SCOPE)
endfunction()

# loom_read_head(VARIABLE) needs neither git nor more of .git than .dockerignore lets through.
function(loom_read_head variable)
    set(git ${CMAKE_CURRENT_SOURCE_DIR}/.git)
    file(STRINGS ${git}/HEAD head)
    if(head MATCHES "^ref: (.+)")
        set(branch ${CMAKE_MATCH_1})
        if(EXISTS ${git}/${branch})
            file(STRINGS ${git}/${branch} head)
        elseif(EXISTS ${git}/packed-refs)
            file(STRINGS ${git}/packed-refs head REGEX " ${branch}$")
        endif()
    endif()
    set(${variable} "${head}" PARENT_SCOPE)
endfunction()

file(STRINGS COMMIT id) # Only a source archive has an id in this file.
if(NOT id MATCHES "^[0-9a-f]+$")
    loom_git(id rev-parse --verify HEAD)
    if(NOT id STREQUAL "")
        loom_git(changes status --porcelain --untracked-files=no)
    elseif(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/.git/HEAD)
        loom_read_head(id)
    endif()
endif()

set(commit unknown)
if(id MATCHES "^[0-9a-f]+")
    string(SUBSTRING "${id}" 0 12 commit)
    if(changes)
        string(APPEND commit -dirty)
    endif()
endif()
file(CONFIGURE OUTPUT ${output} CONTENT "const char version_commit[] = \"@commit@\";\n" @ONLY)
