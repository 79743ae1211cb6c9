# This script adds a random value to the Secret SECRET for each of the KEYS that it lacks. The
# resource version makes the API refuse the patch if another Job was faster.
set -euo pipefail
account=/var/run/secrets/kubernetes.io/serviceaccount
host=$KUBERNETES_SERVICE_HOST
[[ $host != *:* ]] || host=[$host]
namespace=https://$host:$KUBERNETES_SERVICE_PORT/api/v1/namespaces/$(cat $account/namespace)

request()
{
    curl --silent --show-error --fail --max-time 30 --cacert $account/ca.crt \
        --header @<(echo "Authorization: Bearer $(cat $account/token)") "$@" \
        "$namespace/secrets/$SECRET?pretty=true"
}

secret=$(request)
version=$(sed -n 's/^    "resourceVersion": "\(.*\)".*/\1/p' <<<"$secret")
present=$(sed -n '/^  "data": {/,/^  }/s/^    "\([^"]*\)": ".*/\1/p' <<<"$secret")
[ -n "$version" ] || { echo "unexpected reply: $SECRET has no resource version" >&2; exit 1; }
added=
for key in $KEYS; do
    ! grep -qxF "$key" <<<"$present" || continue
    added+="\"$key\": \"$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')\","
done
patch="{\"metadata\": {\"resourceVersion\": \"$version\"}, \"stringData\": {${added%,}}}"
[ -z "$added" ] || request --request PATCH --header "Content-Type: application/merge-patch+json" \
    --data @<(echo "$patch") >/dev/null
echo "secrets present: $KEYS"
