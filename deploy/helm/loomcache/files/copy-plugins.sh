# Usage: copy-plugins PLUGIN... --libraries [LIBRARY...]
# This script copies the files into a subdirectory of the volume. A node refuses plugins that other
# users could replace, and every user can write to the volume itself.
set -eu
to=/loomcache-volume/trusted
mkdir -p $to/lib
for file in "$@"; do
    if [ "$file" = --libraries ]; then to=$to/lib; else cp -f "$file" $to; fi
done
chmod -R go-w /loomcache-volume/trusted
