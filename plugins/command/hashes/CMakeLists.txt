loom_command_plugin(ORDER 30 TYPE hash)
