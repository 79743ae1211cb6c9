# A Secret that was created from a file usually ends in a newline, which is not part of the key.
for name in AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_SESSION_TOKEN RCLONE_S3_ACCESS_KEY_ID \
    RCLONE_S3_SECRET_ACCESS_KEY RCLONE_S3_SESSION_TOKEN; do
    if value=$(printenv $name); then export "$name=$(printf %s "$value" | tr -d '\r')"; fi
done
