"""This module checks that a vulnerability scanner, which reads dpkg's database, sees all libraries of an image."""
import re

from scene import docker

PLUGINS = "/usr/local/lib/loomcache/plugins"


def _inside(image, script):
    return docker("run", "--rm", "--user", "0", "--network", "none", "--entrypoint", "sh", image, "-ec", script)


def unlisted_libraries(image):
    """Returns the shared libraries of other projects that belong to no installed package."""
    found = _inside(image, rf"find / -xdev -path {PLUGINS} -prune -o -type f -regex '.*\.so\(\.[0-9]+\)*' -print")
    listed = _inside(image, "cat /var/lib/dpkg/info/*.list")
    assert "/libuv.so" in found, found
    # Debian 12 lists some files of /usr/lib under /lib.
    listed = {path.removeprefix("/usr") for path in listed.splitlines()}
    return [path for path in found.splitlines() if path.removeprefix("/usr") not in listed]


def assert_libraries_are_packages(image):
    assert unlisted_libraries(image) == []
    assert _inside(image, f"grep -L .note.loomcache {PLUGINS}/* || true") == ""  # All of these are our own.
    assert "not found" not in _inside(image, f"ldd /usr/local/bin/loom* {PLUGINS}/*")
    # A scanner must see the versions of Lua and Chart.js that these plugins embed.
    for package, plugin, prefix in ("liblua5.1-0", "command_lua.so", "Lua "), ("libjs-chart.js", "console.so", '"'):
        version = re.match(r"[\d.]*\d", _inside(image, f"dpkg-query -W -f '${{Version}}' {package}"))[0]
        _inside(image, f"grep -qF '{prefix}{version}' {PLUGINS}/{plugin}")
    _inside(image, "test -s /etc/ssl/certs/ca-certificates.crt")
