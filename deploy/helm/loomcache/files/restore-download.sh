# This script downloads the backup FILE from REMOTE. The default is the newest backup.
set -eu
[ -e /scratch/wanted ] || exit 0
export RCLONE_CONFIG=/dev/null
if [ -n "${PASSWORD:-}" ]; then
    RCLONE_WEBDAV_PASS=$(echo "$PASSWORD" | rclone obscure -)
    export RCLONE_WEBDAV_PASS
fi

if [ -z "$FILE" ]; then
    rclone lsf --files-only --include '/*-????????T??????Z.loom' "$REMOTE" >/scratch/stored
    if [ "$(sed 's/-[^-]*$//' /scratch/stored | sort -u | wc -l)" != 1 ]; then
        echo "cannot choose a backup: $REMOTE has no backups, or those of several releases." \
            "Check restore.s3.prefix, or set restore.file." >&2
        exit 1
    fi
    FILE=$(sort /scratch/stored | tail -n 1)
fi
rclone copyto --error-on-no-transfer --ignore-times "$REMOTE/$FILE" /scratch/backup.loom
echo "backup downloaded: $REMOTE/$FILE"
