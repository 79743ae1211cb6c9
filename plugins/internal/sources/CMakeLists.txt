# This plugin precedes pools, to which it adds the limit of its database. It is not LOGGED, because
# it keeps its state in ordinary strings and has no commands unless a source is configured.
loom_internal_plugin(ORDER 103 ABOUT "Loads missing keys from a database, and writes changes to it."
    SETTINGS source)
