loom_internal_plugin(ORDER 170 ABOUT "Publish/subscribe, keyspace notifications and MONITOR."
    CLUSTER_REQUIRED NEEDS acl
    SETTINGS server.subscriber_buffer_max server.keyspace_events)
