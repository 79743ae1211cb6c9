# This plugin is ordered before pubsub and tracking, because they must not see a command that is
# still waiting for its value.
loom_internal_plugin(ORDER 160 ABOUT "Moves values between memory and a storage backend."
    HOT
    SETTINGS storage.backend=memory storage.max_stored storage.readers storage.timeout
             storage.save_within)
