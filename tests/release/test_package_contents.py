"""This test inspects the contents of the Debian package. make test-docker installs it."""
import re
import subprocess

import pytest

from kit import where


@pytest.mark.slow
def test_the_package_has_what_a_service_needs(tmp_path):
    done = subprocess.run(["cpack", "--config", "CPackConfig.cmake", "-B", tmp_path],
                          cwd=where.build(), capture_output=True, text=True, check=False, timeout=300)
    assert done.returncode == 0, done.stdout[-2000:] + done.stderr[-2000:]
    deb, = tmp_path.glob("*.deb")

    def asked(*words):
        return subprocess.run(["dpkg-deb", *words], capture_output=True, text=True, check=True,
                              timeout=60).stdout

    fields = dict(re.findall(r"^([\w-]+): (.*)$", asked("--field", deb), re.M))
    assert fields["Package"] == "loomcache" and fields["Version"].startswith("1."), fields
    assert re.search(r"\blibc6 \(>= ", fields["Depends"]) and "libuv1" in fields["Depends"], fields
    for script in ("postinst", "prerm", "postrm"):
        assert re.search(rf"\* +{script} ", asked("--info", deb)), f"{script} is not executable"
    files = {}
    for line in asked("--contents", deb).splitlines():
        mode, owner, _, _, _, path = line.split(None, 5)
        files[path[1:].split(" -> ")[0]] = mode
        # Other users must not have write permission. The mode of a symbolic link has no meaning.
        assert owner == "root/root" and (mode[8] == "-" or mode[0] == "l"), line
    for program in ("/usr/bin/loomcache", "/usr/bin/loomctl", "/usr/bin/loomcache-launcher"):
        assert files[program] == "-rwxr-xr-x", files[program]
    plugins = {path.name for path in (where.build() / "plugins").glob("*.so")}
    assert plugins <= {path.rsplit("/", 1)[1] for path in files if "/loomcache/plugins/" in path}
    for path in ("/usr/lib/systemd/system/loomcache.service", "/usr/share/man/man1/loomcache.1",
                 "/usr/share/bash-completion/completions/loomctl", "/usr/share/zsh/vendor-completions/_loomctl",
                 *asked("--info", deb, "conffiles").split()):
        assert path in files, path
    assert not [path for path in files if path.startswith(("/usr/local", "/opt", "/var", "/run"))]
