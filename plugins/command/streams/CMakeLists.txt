loom_command_plugin(ORDER 80 TYPE stream)
