"""These fixtures start a real Kubernetes and an S3 server. The tests share the cluster, so run them with -n0."""
import contextlib
import os
import pathlib
import signal
import subprocess
import tempfile

import pytest

from programs import HERE, MACHINE, SOURCE, attempt, output
import images
from release import Release, Writer
from kit.until import until

KUBECONFIG = pathlib.Path("/var/tmp/loom-k8s/kubeconfig")
S3_ADDRESS = f"{MACHINE}:9000"
LOGS = SOURCE / "build/kubernetes"


class Scene(contextlib.ExitStack):
    """A Scene is the namespace of one test. close() stops the test's clients."""

    def __init__(self, namespace):
        super().__init__()
        self.namespace, self.release = namespace, Release(namespace)

    def directory(self):
        return pathlib.Path(self.enter_context(tempfile.TemporaryDirectory()))

    def writer(self, release=None):
        writer = Writer(release or self.release)
        self.callback(writer.stopped.set)
        return writer


def start_cluster():
    """Starts a cluster with two common obstacles: new volumes belong to root, and DNS answers may be 30 s old."""
    output(HERE / "cluster", "up", env={**os.environ, "LOOM_K8S_DNS_CACHE": "30"})
    for name, is_default in ("standard", "false"), ("root-owned", "true"):
        output("kubectl", "annotate", "--overwrite", "storageclass", name,
               f"storageclass.kubernetes.io/is-default-class={is_default}")


def start_s3(directory):
    """Starts MinIO with the bucket `backups`, and sets the variables that the guide and rclone use."""
    user, password, url = "tester", os.urandom(12).hex(), f"http://{S3_ADDRESS}"
    os.environ.update(ACCESS_KEY=user, SECRET_KEY=password, S3_URL=url, RCLONE_S3_ENDPOINT=url,
                      RCLONE_S3_PROVIDER="Minio", RCLONE_S3_ACCESS_KEY_ID=user, RCLONE_S3_SECRET_ACCESS_KEY=password)
    with open(LOGS / "minio.log", "wb") as log:
        return subprocess.Popen(
            ["minio", "server", "--address", S3_ADDRESS, "--certs-dir", directory / "certs", directory / "s3"],
            stdout=log, stderr=log, env={**os.environ, "MINIO_ROOT_USER": user, "MINIO_ROOT_PASSWORD": password,
                                         "MINIO_BROWSER": "off", "MINIO_UPDATE": "off"})


def save_logs(namespace):
    """Saves the state of a failed test, including the logs of its pods."""
    kubectl, directory = ("kubectl", "-n", namespace), LOGS / namespace
    directory.mkdir(exist_ok=True)
    (directory / "state.txt").write_text(attempt(*kubectl, "get", "pods,pvc,events", "-o", "wide").stdout)
    for pod in attempt(*kubectl, "get", "pods", "-o", "name").stdout.split():
        text = attempt(*kubectl, "logs", pod, "--all-containers", "--ignore-errors").stdout
        for command in "status", "doctor":
            text += attempt(*kubectl, "exec", pod, "--", "loomctl", "cluster", command).stdout
        (directory / f"{pod.removeprefix('pod/')}.log").write_text(text)
    print(f"the logs are in {directory.relative_to(SOURCE)}")


@pytest.fixture(scope="session")
def kubernetes():
    """Uses the running test cluster, or starts one. A new cluster is removed unless LOOM_K8S_KEEP is set."""
    assert os.geteuid() == 0, "Kubernetes needs root. Run: sudo make test-kubernetes"
    os.environ["KUBECONFIG"] = str(KUBECONFIG)
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # pytest then still removes the cluster.
    LOGS.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory() as directory, contextlib.ExitStack() as cleanup:
        if not KUBECONFIG.exists():
            if not os.environ.get("LOOM_K8S_KEEP"):
                cleanup.callback(output, HERE / "cluster", "down")
            start_cluster()
        output(HERE / "cluster", "load-image", images.build(pathlib.Path(directory)))
        s3 = cleanup.enter_context(start_s3(pathlib.Path(directory)))
        cleanup.callback(s3.kill)
        until(lambda: attempt("rclone", "mkdir", ":s3:backups").returncode == 0, "the S3 server", 120)
        yield


@pytest.fixture
def scene(kubernetes, request):
    """Provides a new namespace that enforces the restricted Pod Security Standard."""
    namespace = request.node.originalname.removeprefix("test_").replace("_", "-")
    output("kubectl", "create", "namespace", namespace)
    output("kubectl", "label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")
    output("kubectl", "config", "set-context", "--current", "--namespace", namespace)
    n_failed = request.session.testsfailed
    with Scene(namespace) as created:
        yield created
        if request.session.testsfailed > n_failed:
            save_logs(namespace)
    output("kubectl", "delete", "statefulsets,deployments,cronjobs,jobs", "--all")
    output("kubectl", "delete", "pods", "--all", "--grace-period=1")
    output("kubectl", "delete", "namespace", namespace, "--wait=false")
