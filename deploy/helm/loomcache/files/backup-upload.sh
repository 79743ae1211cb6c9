# This script stores the verified backup in REMOTE, and keeps the newest KEEP backups of NAME. A
# copy gets its final name only after it has been read back and compared.
set -eu
export RCLONE_CONFIG=/dev/null
file=$NAME-$(date -u +%Y%m%dT%H%M%SZ).loom
pattern="/$NAME-????????T??????Z.loom"

mkdir /scratch/upload
mv /scratch/backup.loom "/scratch/upload/$file.part"
rclone copy /scratch/upload "$REMOTE"
rclone check --download --one-way /scratch/upload "$REMOTE"
rclone moveto "$REMOTE/$file.part" "$REMOTE/$file"
echo "backup stored and verified: $REMOTE/$file"

rclone lsf --files-only --include "$pattern" "$REMOTE" >/scratch/stored
for old in $(sort -r /scratch/stored | tail -n "+$((KEEP + 1))"); do
    rclone deletefile "$REMOTE/$old"
    echo "old backup deleted: $old"
done
rclone delete --include "$pattern.part" --min-age 1d "$REMOTE"
