# This script appends the ACL users to the INI file. It runs in the pod, because Helm cannot read
# the passwords from an existing Secret in every workflow.
set -eu
{
    cat /config/loomcache.ini
    printf '\n[users]\n'
    while read -r name rules; do
        password=$(cat "/passwords/$name")
        if [ -z "$password" ]; then
            echo "empty password: set the password of the ACL user $name in its Secret" >&2
            exit 1
        fi
        printf '%s = #%s %s\n' "$name" "$(printf %s "$password" | sha256sum | cut -c1-64)" "$rules"
    done </config/users
} >/etc/loomcache/loomcache.ini
