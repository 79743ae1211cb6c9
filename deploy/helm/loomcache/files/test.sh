# This script checks that the pods form the cluster that /requested describes, and that the Service
# reaches it. It retries for two minutes, because a new cluster may still be placing its replicas.
pods=$(cat /requested/pods) copies=$(cat /requested/copies)
through_service() { loomctl -h "$SERVICE_HOST" -p "$SERVICE_PORT" "$@"; }
fail() { echo "test failed: $*"; exit 1; }

# "check_pod NAME" adds the id of the pod's cluster to /scratch/clusters.
check_pod()
{
    status=$(loomctl -h "$1.$POD_DOMAIN" --json cluster status) || fail "$1 does not answer"
    members=$(grep -o '"peer_port":' <<<"$status" | wc -l)
    [ "$members" = "$pods" ] || fail "$1 knows $members members, but replicaCount is $pods"
    [[ $status = *"\"replicas\":$copies,"* ]] || fail "$1 does not use cluster.replicas=$copies"
    grep -o '"cluster":"[^"]*"' <<<"$status" >>/scratch/clusters
}

# This runs in a subshell, so that a failure ends only one attempt.
check()
(
    [ "$(cat /requested/architecture)" != standalone ] || { through_service status; exit; }
    : >/scratch/clusters
    for ((i = 0; i < pods; i++)); do check_pod "$SERVICE_HOST-$i"; done
    [ "$(sort -u /scratch/clusters | wc -l)" = 1 ] || fail "the pods are not in one cluster"
    findings=$(through_service cluster doctor) || fail "$findings"
    [[ $findings != *"copies missing"* ]] || fail "$findings"
    echo "$findings"
)

until check >/scratch/output 2>&1; do
    [ $SECONDS -lt 120 ] || { cat /scratch/output; exit 1; }
    sleep 2
done
cat /scratch/output
