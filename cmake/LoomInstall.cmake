# This file installs everything except the programs and plugins, which are installed where they are
# declared.
include(CMakePackageConfigHelpers)

install(DIRECTORY include/loomcache DESTINATION ${CMAKE_INSTALL_INCLUDEDIR}
        FILES_MATCHING PATTERN "*.h")
install(TARGETS loomcache_headers EXPORT LoomCacheTargets)
set(package_dir ${CMAKE_INSTALL_LIBDIR}/cmake/LoomCache)
install(EXPORT LoomCacheTargets NAMESPACE LoomCache:: DESTINATION ${package_dir})
configure_package_config_file(include/cmake/LoomCacheConfig.cmake.in
    ${PROJECT_BINARY_DIR}/LoomCacheConfig.cmake INSTALL_DESTINATION ${package_dir}
    PATH_VARS CMAKE_INSTALL_LIBDIR)
write_basic_package_version_file(${PROJECT_BINARY_DIR}/LoomCacheConfigVersion.cmake
    COMPATIBILITY SameMajorVersion ARCH_INDEPENDENT)
install(FILES ${PROJECT_BINARY_DIR}/LoomCacheConfig.cmake
              ${PROJECT_BINARY_DIR}/LoomCacheConfigVersion.cmake
              cmake/LoomCachePlugin.cmake
        DESTINATION ${package_dir})

file(RELATIVE_PATH LOOM_PREFIX_FROM_PC
     ${CMAKE_INSTALL_FULL_LIBDIR}/pkgconfig ${CMAKE_INSTALL_PREFIX})
string(REGEX REPLACE "/$" "" LOOM_PREFIX_FROM_PC "${LOOM_PREFIX_FROM_PC}")
configure_file(include/cmake/loomcache.pc.in ${PROJECT_BINARY_DIR}/loomcache.pc @ONLY)
install(FILES ${PROJECT_BINARY_DIR}/loomcache.pc DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig)

# The commented default configuration is always installed in share/. The administrator's own file is
# copied from it only if it does not exist yet.
file(GLOB configs CONFIGURE_DEPENDS config/*.ini)
install(FILES ${configs} DESTINATION ${CMAKE_INSTALL_DATADIR}/loomcache)
install(FILES deploy/prometheus.yml deploy/prometheus/rules.yml deploy/grafana/loomcache.json
              deploy/secured/systemd.conf DESTINATION ${CMAKE_INSTALL_DATADIR}/loomcache)
install(FILES LICENSE DESTINATION ${CMAKE_INSTALL_DATADIR}/doc/loomcache RENAME copyright)
# `loomctl plugin new` copies these examples. In a build tree, it finds them through a symbolic link
# next to the program.
install(DIRECTORY examples DESTINATION ${CMAKE_INSTALL_DATADIR}/loomcache PATTERN check EXCLUDE)
install(FILES plugins/common/http_client.c plugins/common/http_client.h
        DESTINATION ${CMAKE_INSTALL_DATADIR}/loomcache/examples/discovery_etcd)
# Plugin authors may copy these sources, so they must include only public and system headers.
foreach(helper common/http_client common/pairs eviction/common/ghost eviction/common/heap)
    install(FILES plugins/${helper}.c plugins/${helper}.h
            DESTINATION ${CMAKE_INSTALL_DATADIR}/loomcache/helpers)
endforeach()
install(FILES include/rust/loomcache.rs DESTINATION ${CMAKE_INSTALL_DATADIR}/loomcache/helpers)
install(DIRECTORY docs/ DESTINATION ${CMAKE_INSTALL_DATADIR}/doc/loomcache PATTERN man EXCLUDE)
install(FILES CHANGELOG.md DESTINATION ${CMAKE_INSTALL_DATADIR}/doc/loomcache)
file(CREATE_LINK ${PROJECT_SOURCE_DIR}/examples ${PROJECT_BINARY_DIR}/examples SYMBOLIC)
if(EXISTS ${PROJECT_SOURCE_DIR}/docs/man)
    install(FILES docs/man/loomcache.1 docs/man/loomcache-launcher.1 docs/man/loomctl.1
            DESTINATION ${CMAKE_INSTALL_MANDIR}/man1)
    install(FILES docs/man/loomcache.ini.5 DESTINATION ${CMAKE_INSTALL_MANDIR}/man5)
endif()
# Debian's zsh searches vendor-completions under /usr, and site-functions under /usr/local.
install(FILES deploy/completion/loomctl.bash RENAME loomctl
        DESTINATION ${CMAKE_INSTALL_DATADIR}/bash-completion/completions)
install(CODE "set(directory site-functions)
if(CMAKE_INSTALL_PREFIX STREQUAL /usr)
    set(directory vendor-completions)
endif()
file(INSTALL \"${PROJECT_SOURCE_DIR}/deploy/completion/loomctl.zsh\" RENAME _loomctl
     DESTINATION \"\${CMAKE_INSTALL_PREFIX}/${CMAKE_INSTALL_DATADIR}/zsh/\${directory}\")")
install(CODE "set(loom_original \"${PROJECT_SOURCE_DIR}/config/loomcache.ini\")
set(loom_unit \"${PROJECT_SOURCE_DIR}/deploy/systemd/loomcache.service.in\")")
install(SCRIPT cmake/LoomInstallConfig.cmake)
include(LoomPackage)
