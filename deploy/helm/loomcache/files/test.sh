# This script connects through the Service, and runs the loomctl command CHECK. It retries for a
# minute, because a new cluster may still be placing its replicas.
for _ in $(seq 30); do
    loomctl -h "$SERVICE_HOST" -p "$SERVICE_PORT" $CHECK >/scratch/output 2>&1
    code=$?
    [ $code != 0 ] || break
    sleep 2
done
cat /scratch/output
exit $code
