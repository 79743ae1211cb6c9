# This script checks the configuration, and then starts a node with it, which also finds faults such
# as a directory that is not writable. That node has no data, and cannot discover the real nodes.
ini=/etc/loomcache/loomcache.ini
loomcache --check-config $ini || refuse "the configuration is invalid."

loomcache $ini --set discovery.plugin=dns --set discovery.dns.name=nowhere.invalid \
    >/scratch/log 2>&1 &
is_serving() { loomcache --healthcheck $ini && (exec 3<>/dev/tcp/localhost/7654); }
until is_serving 2>/dev/null || ! kill -0 $! 2>/dev/null; do sleep 0.5; done
kill $! 2>/dev/null || true
wait $! || { tail -n 5 /scratch/log; refuse "a node does not start with this configuration."; }
accept "a node starts with this configuration"
