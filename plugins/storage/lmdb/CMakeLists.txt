loomcache_add_plugin(storage_lmdb lmdb.c guard.c records.c ../common/storage_dir.c LIBS lmdb)
target_compile_definitions(storage_lmdb PRIVATE _GNU_SOURCE)
