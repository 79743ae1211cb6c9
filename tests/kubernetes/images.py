"""This module builds the images of the tests, and loads them into the cluster.

The LoomCache image is the last stage of the Dockerfile, with the programs of a local build. That takes seconds instead
of minutes, and `make test-docker` covers the first stage.
"""
import platform
import shutil
import subprocess

from programs import output
import engine
from kit import where

# These are the names in the chart and in the guide, so that no test has to replace them.
LOOMCACHE, RCLONE, PLUGINS = "loomcache:1.0", "rclone/rclone:1.73.3", "example/getor:1"


def _build(tag, context, dockerfile):
    output("docker", "build", "--network", "none", "-t", tag, "-f", "-", context, stdin=dockerfile)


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
    last_stage = (where.SOURCE / "Dockerfile").read_text().split("FROM ${DEBIAN}\n")[1]
    docker = engine.Engine()
    try:
        engine.base_image(suite)
        _build(LOOMCACHE, context, f"FROM {base}\n" + last_stage.replace("--from=build /stage/", "stage/"))
        _build(RCLONE, context, f"FROM {base}\nCOPY rclone /usr/local/bin/\n")
        _build(PLUGINS, context, f"FROM {base}\nCOPY getor.so /plugins/\n")
        subprocess.run(["docker", "save", "-o", directory / "images.tar", LOOMCACHE, RCLONE, PLUGINS], check=True)
    finally:
        docker.close()
    shutil.rmtree(context)
    return directory / "images.tar"
