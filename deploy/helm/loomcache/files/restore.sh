# This script restores the downloaded backup. The subdirectory is removed last, so that an
# interrupted restore is recognized and repeated.
set -eu
[ -e /scratch/wanted ] || exit 0
data=/var/lib/loomcache/wal

rm -rf $data/restoring/files
mkdir -p $data/restoring
loomctl restore /scratch/backup.loom $data/restoring/files >/scratch/report
head -n 1 /scratch/report # The remaining lines explain how to start a node by hand.
cp -alf $data/restoring/files/* $data
sync -f $data
rm /scratch/wanted /scratch/backup.loom
rm -r $data/restoring
sync -f $data
