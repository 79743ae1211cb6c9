loom_command_plugin(ORDER 70 TYPE zset)
