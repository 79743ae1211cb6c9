loom_command_plugin(ORDER 30)
