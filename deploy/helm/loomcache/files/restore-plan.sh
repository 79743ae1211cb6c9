# This script decides whether the pod restores a backup, and then creates /scratch/wanted. A restore
# starts a new cluster, so only the first pod restores, and only if no other node is running. The
# other pods wait for it, because they could otherwise form an empty cluster.
set -eu
data=/var/lib/loomcache/wal

is_open() { timeout 3 bash -c 'exec 3<>"/dev/tcp/$0/$1"' "$1" "$2" 2>/dev/null; }
addresses() { getent ahosts "$POD_DOMAIN" | cut -d ' ' -f 1 | sort -u; }
is_listed() { addresses | grep -qxF "$POD_IP"; }

# "await DESCRIPTION COMMAND..." fails after ten minutes. Kubernetes then runs the script again.
await()
{
    echo "waiting for $1"
    until "${@:2}"; do
        [ $SECONDS -lt 600 ] || { echo "timed out waiting for $1" >&2; exit 1; }
        sleep 1
    done
}

if [ -d $data/restoring ]; then
    echo "removing the files of an interrupted restore"
    find $data -mindepth 1 -maxdepth 1 ! -name lost+found ! -name restoring -exec rm -r {} +
    rm -r $data/restoring
fi
# shellcheck disable=SC2010 # Any other name means data, whatever characters it has.
if ls -A $data | grep -qvxF lost+found; then
    echo "restore skipped: the volume has data"
    exit
fi
if [ "${POD_NAME##*-}" != 0 ]; then
    await "the first pod to serve the restored data" is_open "$SERVICE_HOST" "$SERVICE_PORT"
    exit
fi
await "DNS to list this pod under $POD_DOMAIN" is_listed
for address in $(addresses); do
    if is_open "$address" 7654; then
        echo "restore skipped: the node at $address is running, and this pod joins its cluster"
        exit
    fi
done
touch /scratch/wanted
