loom_command_plugin(ORDER 60 TYPE set)
