loom_command_plugin(ORDER 88 TYPE memcached)
