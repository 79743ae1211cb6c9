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
set(CPACK_DEBIAN_PACKAGE_SECTION database)
set(CPACK_DEBIAN_PACKAGE_PRIORITY optional)
set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS ON)
set(CPACK_DEBIAN_PACKAGE_RECOMMENDS ca-certificates) # The plugins otlp and http need them.
set(CPACK_DEBIAN_PACKAGE_CONTROL_STRICT_PERMISSION ON)
set(control ${PROJECT_SOURCE_DIR}/deploy/debian)
set(CPACK_DEBIAN_PACKAGE_CONTROL_EXTRA
    ${control}/conffiles ${control}/postinst ${control}/prerm ${control}/postrm)
include(CPack)
