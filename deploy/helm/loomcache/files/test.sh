# This script checks that the pods form the cluster that /requested describes, and that the Service
# reaches it. It retries for two minutes, because a new cluster may still be placing its replicas.
pods=$(cat /requested/pods) copies=$(cat /requested/copies)
through_service() { loomctl -h "$SERVICE_HOST" -p "$SERVICE_PORT" "$@"; }
fail() { echo "test failed: $*"; return 1; }

# "check_pod NAME" prints the id of the pod's cluster into /scratch/clusters.
check_pod()
{
    status=$(loomctl -h "$1.$POD_DOMAIN" --json cluster status) || fail "$1 does not answer" || return
    members=$(grep -o '"peer_port":' <<<"$status" | wc -l)
    [ "$members" = "$pods" ] || fail "$1 knows $members members, but replicaCount is $pods" || return
    [[ $status = *"\"replicas\":$copies,"* ]] || fail "$1 does not use cluster.replicas=$copies" || return
    grep -o '"cluster":"[^"]*"' <<<"$status" >>/scratch/clusters
}

check_cluster()
{
    : >/scratch/clusters
    for ((i = 0; i < pods; i++)); do check_pod "$SERVICE_HOST-$i" || return; done
    [ "$(sort -u /scratch/clusters | wc -l)" = 1 ] || fail "the pods are not in one cluster" || return
    findings=$(through_service cluster doctor) || fail "$findings" || return
    [[ $findings != *"copies missing"* ]] || fail "$findings" || return
    echo "$findings"
}

check() { if [ "$(cat /requested/architecture)" = standalone ]; then through_service status; else check_cluster; fi; }

until check >/scratch/output 2>&1; do
    [ $SECONDS -lt 120 ] || { cat /scratch/output; exit 1; }
    sleep 2
done
cat /scratch/output
