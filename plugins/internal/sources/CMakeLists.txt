# This plugin precedes pools, to which it adds the limit of its database.
loom_internal_plugin(ORDER 103 ABOUT "Loads missing keys from a database, and writes changes to it."
    SETTINGS source)
