# This script refuses a change that a rolling update cannot make safely. /running and
# /running-secret still have the ConfigMap and the Secret of the previous revision.
set -eu
refuse() { echo "change refused: $*" >&2; exit 1; }
running() { cat "/running/$1"; }
accept() { echo "change accepted: $1"; exit; }

# "has_common NAME PLACES" succeeds if the old and the new pods both accept some value of the
# credential NAME. They do if they read the same key of a Secret, or if two values are equal.
has_common()
{
    for place in $2; do
        [[ " $(running "$1") " != *" $place "* ]] || return 0
    done
    for old in /running-secret/{,second-}"$1"; do
        for new in /etc/loomcache-"$1"/*; do
            [ -s "$old" ] && [ "$(tr -d '\r\n' <"$old")" = "$(tr -d '\r\n' <"$new")" ] && return
        done
    done
    return 1
}

[ -e /running/pods ] || accept "this is a new release"
[ "$(running architecture)" = "$ARCHITECTURE" ] ||
    refuse "architecture cannot change from $(running architecture) to $ARCHITECTURE." \
        "Install a new release, and restore a backup into it."
[[ $(running pods) != 0 && $PODS != 0 ]] || accept "no pod is replaced"
[ "$(running alike)" = "$ALIKE" ] ||
    refuse "pods with $ALIKE cannot work beside the running pods, which have $(running alike)." \
        "Stop them with replicaCount=0, and make the change when you start them again."
if [[ -e /running/password && -d /etc/loomcache-password ]]; then
    has_common password "$PASSWORD_PLACES" ||
        refuse "the running pods do not accept the new password, so clients would get errors." \
            "First add it as auth.secondPassword or auth.existingSecretSecondPasswordKey."
fi
[ ! -e /running/cluster ] || has_common cluster "$CLUSTER_PLACES" ||
    refuse "the running pods do not accept the new cluster secret, so the cluster would split." \
        "First add it as cluster.secret.secondValue or cluster.secret.existingSecretSecondKey."

# Only kubernetes discovery is known to tell a scale-down from a restart, so that data is moved.
discovery=$(running discovery)
if [[ $ARCHITECTURE = replication && $discovery != kubernetes && $PODS -lt $(running pods) ]]; then
    members=$(loomctl -h "$SERVICE_HOST" -p "$SERVICE_PORT" cluster members) ||
        refuse "cannot list the members, so a scale-down could remove a majority."
    stopped=$(awk -v name="$SERVICE_HOST-" -v pods="$PODS" \
        'index($1, name) == 1 && substr($1, length(name) + 1) + 0 >= pods {print $1}' <<<"$members")
    [ $((2 * $(wc -w <<<"$stopped"))) -lt "$(running copies)" ] ||
        refuse "stopping the members" $stopped "could remove a majority. With $discovery" \
            "discovery, scale down by one pod at a time, and then run: loomctl cluster remove POD"
fi
