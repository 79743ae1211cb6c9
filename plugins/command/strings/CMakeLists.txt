loom_command_plugin(ORDER 10)
