loom_internal_plugin(ORDER 230 ABOUT "The Unix socket for administrators."
    SETTINGS server.admin_socket=)
