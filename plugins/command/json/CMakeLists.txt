loom_command_plugin(ORDER 86 TYPE ReJSON-RL)
