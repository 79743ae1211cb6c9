# Leaving modules out: -DLOOM_WITHOUT="durable;streams", by the names of the folders in modules/.
set(LOOM_WITHOUT "" CACHE STRING "modules to leave out; durable: no log, no cluster")

# loom_without(LIST) - checks the names in this variable, and adds what stands on them.
function(loom_without list)
    file(GLOB known RELATIVE ${PROJECT_SOURCE_DIR}/modules ${PROJECT_SOURCE_DIR}/modules/*)
    # No node is without its users; collection is a library, linked if a type wants it.
    list(FILTER known EXCLUDE REGEX "[.]|^(acl|collection)$")
    set(names ${${list}})
    foreach(name IN LISTS names)
        if(NOT name IN_LIST known)
            list(JOIN known ", " known)
            message(FATAL_ERROR "LOOM_WITHOUT: ${name} cannot be left out; these can: ${known}")
        endif()
        if(NOT durable IN_LIST names AND NOT name MATCHES "^(admin_socket|audit|cluster|tiering)$")
            message(FATAL_ERROR "LOOM_WITHOUT: a log or another node may hold commands of ${name}: "
                    "leave out durable too")
        endif()
    endforeach()
    if(durable IN_LIST names)
        list(APPEND names cluster)
    endif()
    if(admin IN_LIST names)
        list(APPEND names tracking) # it adds to CLIENT
    endif()
    set(${list} ${names} PARENT_SCOPE)
endfunction()

# loom_leave_out(WITHOUT FOLDER) - sets left_out, a pattern for the paths of all that is not built,
# and module_lists: copies in FOLDER of the two lists of modules, without those names.
function(loom_leave_out without folder)
    list(JOIN without "|" names)
    set(pattern "/modules/((${names})/|modules(_commands)?[.]c)")
    if(durable IN_LIST without)
        string(APPEND pattern "|/core/replica/")
    endif()
    string(REPLACE sorted_sets "sorted_sets|geo" names ${names}) # its second table
    foreach(file modules.c modules_commands.c)
        set(source ${PROJECT_SOURCE_DIR}/modules/${file})
        set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${source})
        file(READ ${source} text)
        string(REGEX REPLACE "&(${names})_(module|commands)," "" text "${text}")
        file(CONFIGURE OUTPUT ${folder}/${file} CONTENT "${text}" @ONLY)
    endforeach()
    set(module_lists ${folder}/modules.c ${folder}/modules_commands.c PARENT_SCOPE)
    set(left_out ${pattern} PARENT_SCOPE)
endfunction()

loom_without(LOOM_WITHOUT)
