loom_internal_plugin(ORDER 200 ABOUT "SORT and SORT_RO.")
