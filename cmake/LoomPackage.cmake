# This file defines the Debian package (make package). It contains the files that make install would
# put into /usr.
set(CPACK_GENERATOR DEB)
set(CPACK_PACKAGE_NAME loomcache)
set(CPACK_PACKAGE_VENDOR "LoomCache")
set(CPACK_PACKAGE_CONTACT "LoomCache <loomcache@localhost>")
set(CPACK_PACKAGE_DESCRIPTION_SUMMARY "Redis-compatible cache that is built from plugins")
set(CPACK_DEBIAN_PACKAGE_DESCRIPTION
    "LoomCache serves Redis clients from memory, with optional persistence. Storage, eviction,
peer discovery and metrics export are plugins, which are selected in an INI file.")
set(CPACK_RESOURCE_FILE_LICENSE ${PROJECT_SOURCE_DIR}/LICENSE)
set(CPACK_PACKAGE_DIRECTORY ${PROJECT_BINARY_DIR}/package)
# DESTDIR is used because the paths in the unit file and of the configuration depend on the prefix.
set(CPACK_SET_DESTDIR ON)
set(CPACK_INSTALL_PREFIX /usr)
set(CPACK_STRIP_FILES ON)
set(CPACK_DEBIAN_FILE_NAME DEB-DEFAULT)
# A tilde sorts a release candidate before its release. The revision names the distribution, so that
# an upgrade of Debian also replaces the package.
string(REPLACE -rc. ~rc CPACK_DEBIAN_PACKAGE_VERSION ${LOOM_VERSION})
cmake_host_system_information(RESULT system QUERY DISTRIB_INFO)
string(REGEX REPLACE "[^a-z0-9.]" "" system "${system_ID}${system_VERSION_ID}")
set(CPACK_DEBIAN_PACKAGE_RELEASE 1${system})
set(CPACK_DEBIAN_PACKAGE_SECTION database)
# The plugins contain copies of Lua and Chart.js. CPack has no variable for the field that says so.
execute_process(COMMAND dpkg-query -W -f [[${source:Package} (= ${source:Version}), ]]
                        liblua5.1-0-dev libjs-chart.js OUTPUT_VARIABLE embedded ERROR_QUIET)
if(embedded MATCHES "(.*), $")
    string(APPEND CPACK_DEBIAN_PACKAGE_SECTION "\nStatic-Built-Using: ${CMAKE_MATCH_1}")
endif()
set(CPACK_DEBIAN_PACKAGE_PRIORITY optional)
set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS ON)
set(CPACK_DEBIAN_PACKAGE_RECOMMENDS ca-certificates) # The plugins otlp and http need them.
set(CPACK_DEBIAN_PACKAGE_CONTROL_STRICT_PERMISSION ON)
set(control ${PROJECT_SOURCE_DIR}/deploy/debian)
set(CPACK_DEBIAN_PACKAGE_CONTROL_EXTRA
    ${control}/conffiles ${control}/postinst ${control}/prerm ${control}/postrm)
include(CPack)
