loom_internal_plugin(ORDER 180 ABOUT "Invalidation messages for client-side caches."
    CLUSTER_REQUIRED SETTINGS tracking)
