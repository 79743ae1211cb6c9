"""This module builds the images of the tests, and loads them into the cluster.

The LoomCache image is the default target of the Dockerfile, with the programs of a local build. That saves a
compilation, and `make test-docker` covers the first stage.
"""
import platform
import re
import shutil
import subprocess

from programs import output
import engine
from kit import where

# These are the names in the chart and in the guide, so that no test has to replace them.
LOOMCACHE, RCLONE, PLUGINS = "loomcache:1.0", "rclone/rclone:1.73.3", "example/getor:1"


def _build(tag, context, dockerfile, options=("--network", "none")):
    output("docker", "build", *options, "-t", tag, "-f", "-", context, stdin=dockerfile)


def _default_target(base):
    """Returns the stages of the default target, which take the programs from the context."""
    stages = re.split(r"^(?=FROM )", (where.SOURCE / "Dockerfile").read_text(), flags=re.M)
    text = "".join(stage for stage in stages[1:]
                   if not re.match(r".* AS (toolchain|build|sdk|redis|memcached)\n", stage))
    return text.replace("${DEBIAN}", base).replace("--from=build /stage/", "stage/")


def build(directory):
    """Builds all images in `directory`, and returns the path of one archive that contains them."""
    suite = platform.freedesktop_os_release()["VERSION_CODENAME"]
    base, context = f"debian:{suite}-slim", directory / "context"
    subprocess.run([where.SOURCE / "deploy/docker/stage", where.build(), context / "stage"], check=True,
                   stdout=subprocess.DEVNULL)
    shutil.copy(engine.TOOLS / "kubernetes/bin/rclone", context)
    (context / "getor.c").write_text((where.SOURCE / "README.md").read_text().split('"getor.c"')[1].split("```")[0])
    subprocess.run(["cc", "-shared", "-fPIC", "-I", where.SOURCE / "include", "getor.c", "-o", "getor.so"],
                   cwd=context, check=True)
    docker = engine.Engine()
    try:
        engine.base_image(suite)
        _build(LOOMCACHE, context, _default_target(base), docker.build_options)
        _build(RCLONE, context, f"FROM {base}\nCOPY rclone /usr/local/bin/\n")
        _build(PLUGINS, context, f"FROM {base}\nCOPY getor.so /plugins/\n")
        subprocess.run(["docker", "save", "-o", directory / "images.tar", LOOMCACHE, RCLONE, PLUGINS], check=True)
    finally:
        docker.close()
    shutil.rmtree(context)
    return directory / "images.tar"
