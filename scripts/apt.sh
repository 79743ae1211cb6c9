# This file defines functions for the scripts that install or unpack Debian packages. It never
# writes to /etc: it uses temporary package lists for a suite that the machine does not list.

say() { printf '%s\n' "setup: $*" >&2; }
fail() { say "$*"; exit 1; }
cannot_install()
{
    [ ! -f "$log" ] || tail -n 30 "$log" >&2
    fail "cannot install $*. The installer's messages are in build/setup.log. Check the network" \
        "and the package sources, or install this by hand; then run again: scripts/setup $what"
}

# "logged COMMAND..." runs an installer, and appends its output to the log.
logged() { mkdir -p "${log%/*}" && "$@" </dev/null >>"$log" 2>&1; }

if [ "$(id -u)" = 0 ]; then
    as_root=
else
    as_root=sudo
fi

can_be_root() { [ -z "$as_root" ] || { command -v sudo >/dev/null && sudo true; }; }

# Without a network, apt gives up on a file after two attempts of this length.
apt_limits="-o Acquire::Retries=1 -o Acquire::http::Timeout=15 -o Acquire::https::Timeout=15"

# "apt_get ARGUMENTS..." runs apt-get as root without prompts. It never removes a package, and it
# waits for another apt process to finish.
apt_get()
{
    can_be_root || fail "installing needs root: install sudo, or run this as root: $0 $what"
    logged $as_root env DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 \
        apt-get -q -y -o APT::Get::Remove=false $apt_limits \
        -o DPkg::Lock::Timeout=300 $suite_options "$@"
}

# "apt_install PACKAGES..." installs packages. It refreshes apt's lists only if the installation
# fails without that.
apt_install()
{
    if apt-get -qq -s install --no-install-recommends "$@" >/dev/null 2>&1 &&
        apt_get install --no-install-recommends "$@"; then
        return 0
    fi
    say "refreshing apt's lists (apt-get update)"
    apt_get update && apt_get install --no-install-recommends "$@"
}

# "mirrors" prints the URLs from which this machine gets Debian's main component. It queries apt, so
# it works with every format of sources list.
mirrors()
{
    apt-get indextargets --format '$(REPO_URI) $(CODENAME) $(COMPONENT) $(ORIGIN)' \
        "Created-By: Packages" 2>/dev/null |
        awk -v suite="$codename" '$2 == suite && $3 == "main" && $4 == "Debian" { print $1 }' |
        sort -u
}

# "open_suite SUITE PACKAGE VERSION" finds a mirror that has PACKAGE at VERSION or later in SUITE.
# It sets suite_options, which restrict apt-get to that suite. All state is kept in a temporary
# directory that is removed when the script exits.
open_suite()
{
    signed=
    if [ -r "$keyring" ]; then signed="[signed-by=$keyring] "; fi
    if [ -z "$(mirrors)" ]; then
        say "refreshing apt's lists (apt-get update)"
        apt_get update || cannot_install "$2"
    fi
    suite_state=$(mktemp -d)
    trap '$as_root rm -rf "$suite_state"' EXIT
    trap 'exit 130' INT TERM
    chmod 755 "$suite_state"
    mkdir -p "$suite_state/lists/partial" "$suite_state/cache/archives/partial"
    suite_options="-o Dir::Etc::SourceList=$suite_state/sources.list
        -o Dir::Etc::SourceParts=/dev/null -o Dir::State::Lists=$suite_state/lists
        -o Dir::Cache=$suite_state/cache -o APT::Default-Release=$1 -o APT::Sandbox::User=root"
    for mirror in $(mirrors); do
        printf 'deb %s%s %s main\n' "$signed" "$mirror" "$1" >"$suite_state/sources.list"
        apt_get update || continue
        found=$(apt-cache $suite_options madison "$2" | awk '{ print $3; exit }')
        if [ -n "$found" ] && dpkg --compare-versions "$found" ge "$3"; then return 0; fi
    done
    cannot_install "$2 $3 or later (no mirror in apt's sources offers it in the suite $1)"
}

# "unpack PACKAGE..." extracts packages into build/tools without installing or starting anything.
unpack()
{
    mkdir -p "$tools"
    debs=$(mktemp -d "$tools/deb.XXXXXX")
    unpacked=0
    (
        cd "$debs" || exit
        logged apt-get $apt_limits $suite_options -o APT::Sandbox::User=root download "$@" || exit
        for deb in *.deb; do dpkg -x "$deb" "$tools" || exit; done
    ) || unpacked=$?
    rm -rf "$debs"
    return $unpacked
}

codename=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release 2>/dev/null) || true
tools=$(cd "$(dirname "$0")/.." && pwd)/build/tools
log=${tools%/*}/setup.log
keyring=/usr/share/keyrings/debian-archive-keyring.gpg
suite_options=
what=
