loom_internal_plugin(ORDER 180 ABOUT "Invalidation messages for client-side caches."
    LOGGED SETTINGS tracking)
