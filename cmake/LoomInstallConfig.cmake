# This script runs at install time, when the prefix is known. It installs the systemd unit, and
# copies loom_original to the administrator's configuration file unless that file exists. Following
# the FHS, the configuration for the prefix /usr is in /etc.
set(etc "${CMAKE_INSTALL_PREFIX}/etc")
if(CMAKE_INSTALL_PREFIX STREQUAL "/usr")
    set(etc "/etc")
endif()
set(ini "$ENV{DESTDIR}${etc}/loomcache/loomcache.ini")
if(EXISTS "${ini}")
    message(STATUS "Keeping existing file: ${ini}")
elseif(EXISTS "${loom_original}")
    message(STATUS "Installing: ${ini}")
    configure_file("${loom_original}" "${ini}" COPYONLY)
endif()

set(bin "${CMAKE_INSTALL_PREFIX}/bin")
set(unit "$ENV{DESTDIR}${CMAKE_INSTALL_PREFIX}/lib/systemd/system/loomcache.service")
if(EXISTS "${loom_unit}")
    message(STATUS "Installing: ${unit}")
    configure_file("${loom_unit}" "${unit}" @ONLY NO_SOURCE_PERMISSIONS)
    list(APPEND CMAKE_INSTALL_MANIFEST_FILES "${unit}")
endif()
