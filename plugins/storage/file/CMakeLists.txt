loomcache_add_plugin(storage_file file.c append.c compact.c disk.c manifest.c read.c segment.c
                     ../common/storage_dir.c)
target_compile_definitions(storage_file PRIVATE _GNU_SOURCE)
