# It comes before pubsub and tracking: they must not see a command that still waits for its value.
loom_internal_plugin(ORDER 160 ABOUT "Moves values between memory and a storage backend."
    SETTINGS storage.backend=memory)
