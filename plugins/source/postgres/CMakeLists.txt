pkg_check_modules(LIBPQ IMPORTED_TARGET libpq>=15)
if(NOT LIBPQ_FOUND)
    message(WARNING "source_postgres is skipped: it needs libpq 15 or later (scripts/setup)")
    return()
endif()
loomcache_add_plugin(source_postgres
    postgres.c batch.c connection.c connector.c listen.c load.c sqlstate.c store.c syntax.c types.c
    LIBS PkgConfig::LIBPQ Threads::Threads)
target_compile_definitions(source_postgres PRIVATE _GNU_SOURCE)
