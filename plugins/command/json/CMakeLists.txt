loom_command_plugin(ORDER 87 TYPE ReJSON-RL)
