"""This module has the steps of an operator that several tests share."""
import re
import ssl
import time

from programs import SOURCE, output
import guide

GUIDE = "kubernetes.md"


def follow(heading, cwd=SOURCE):
    """Runs the commands of one section of the guide exactly as they are written, and returns their output."""
    print(f"{time.strftime('%T')} {heading}", flush=True)
    return "".join(output("bash", "-c", command, cwd=cwd) for command in guide.commands(GUIDE, heading))


def example(key):
    """Returns the guide's first YAML example that begins with the given key."""
    return re.search(rf"```yaml\n({key}:.*?)```", (guide.GUIDES / GUIDE).read_text(), re.S)[1]


def issue_certificate(scene, names):
    """Takes the role of cert-manager, and returns a TLS context for clients."""
    directory = scene.directory()
    request = ("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-days", "90")
    output(*request, "-subj", "/CN=ca", "-keyout", "ca.key", "-out", "ca.crt", cwd=directory)
    output(*request, "-subj", "/CN=loomcache", "-keyout", "tls.key", "-out", "tls.crt", "-CA", "ca.crt", "-CAkey",
           "ca.key", "-addext", "basicConstraints=CA:FALSE", "-addext", "extendedKeyUsage=serverAuth,clientAuth",
           "-addext", "subjectAltName=" + ",".join(f"DNS:{name}" for name in names), cwd=directory)
    scene.release.kubectl("create", "secret", "generic", "loomcache-tls", "--from-file=tls.crt", "--from-file=tls.key",
                          "--from-file=ca.crt", cwd=directory)
    return ssl.create_default_context(cafile=directory / "ca.crt")
