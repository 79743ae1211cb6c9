# This script copies the files in its arguments into a subdirectory of the volume. A node refuses
# plugins that other users could replace, and every user can write to the volume itself.
set -eu
mkdir -p /loomcache-volume/trusted
cp -f "$@" /loomcache-volume/trusted
chmod -R go-w /loomcache-volume/trusted
