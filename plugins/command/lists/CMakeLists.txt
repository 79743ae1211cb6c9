loom_command_plugin(ORDER 50 TYPE list)
