loom_internal_plugin(ORDER 225 ABOUT "The web console and its JSON API, at /ui on the health port."
    NEEDS acl admin SETTINGS console LIBS PkgConfig::JANSSON)

# The browser build of Chart.js is chart.umd.js in version 4, and chart.min.js in version 3.
find_file(LOOM_CHART_JS NAMES chart.umd.min.js chart.umd.js chart.min.js
    PATHS /usr/share/javascript/chart.js NO_DEFAULT_PATH
    DOC "The browser build of Chart.js, which the console serves")
set(chart "")
if(LOOM_CHART_JS)
    set(chart ${LOOM_CHART_JS})
    install(FILES /usr/share/doc/libjs-chart.js/copyright OPTIONAL
        DESTINATION ${CMAKE_INSTALL_DATADIR}/doc/loomcache RENAME copyright-chart.js)
else()
    message(WARNING "cannot find Chart.js, so the console will show no charts. Run scripts/setup, "
                    "or set LOOM_CHART_JS to the file")
endif()

file(GLOB files CONFIGURE_DEPENDS ui/*.html ui/*.css ui/*.js ui/*.json ui/*.svg ui/*.png)
set(list ${CMAKE_CURRENT_BINARY_DIR}/files.txt)
loom_write_each(${list} "chart.js=${chart}\n" "\\1\n" "" ${files})
add_custom_command(OUTPUT files.c
    COMMAND ${CMAKE_COMMAND} -D list=${list} -D output=files.c
            -P ${CMAKE_CURRENT_SOURCE_DIR}/embed.cmake
    DEPENDS ${list} ${files} ${chart} embed.cmake COMMENT "Embedding the files of the console")
target_sources(loom_console PRIVATE ${CMAKE_CURRENT_BINARY_DIR}/files.c)
