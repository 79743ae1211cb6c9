# This script writes the INI file. Its text is part of the pod, and not of a ConfigMap, so that a
# pod that restarts never reads the configuration of another revision. The ACL users are added here,
# because Helm cannot read their passwords from an existing Secret in every workflow.
set -eu
{
    printf '%s\n' "$CONFIGURATION"
    [ -z "$USERS" ] || printf '\n[users]\n'
    printf '%s\n' "$USERS" | while read -r name rules; do
        [ -n "$name" ] || continue
        password=$(tr -d '\r\n' <"/passwords/$name")
        if [ -z "$password" ]; then
            echo "empty password: set the password of the ACL user $name in its Secret" >&2
            exit 1
        fi
        printf '%s = #%s %s\n' "$name" "$(printf %s "$password" | sha256sum | cut -c1-64)" "$rules"
    done
} >/etc/loomcache/loomcache.ini
