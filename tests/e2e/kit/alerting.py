"""This module runs Prometheus with the alert rules in deploy/."""
import json
import subprocess
import urllib.parse
import urllib.request

import yaml

from kit import programs, where
from kit.scene import free_port
from kit.until import until

DEPLOY = where.SOURCE / "deploy"
RULES = DEPLOY / "prometheus" / "rules.yml"


class Prometheus:
    def __init__(self, scene, *targets, **job):
        self.port = free_port()
        self.errors = scene.directory / "prometheus.log"
        config = {"global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
                  "rule_files": [str(RULES)],
                  "scrape_configs": [{"job_name": "loomcache", **job,
                                      "static_configs": [{"targets": list(targets)}]}]}
        scene.file("prometheus.yml", yaml.safe_dump(config))
        with open(self.errors, "wb") as log:
            self.process = subprocess.Popen(
                [programs.required("prometheus"), f"--config.file={scene.directory}/prometheus.yml",
                 f"--storage.tsdb.path={scene.directory}/tsdb",
                 f"--web.listen-address=127.0.0.1:{self.port}"],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=scene.directory)
        scene.cleanups.append(self.end)
        until(lambda: self.get("/-/ready") is not None, "Prometheus to be ready", 30)

    def end(self):
        self.process.kill()
        self.process.wait(10)

    def get(self, path):
        assert self.process.poll() is None, self.errors.read_text()[-1000:]
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{self.port}{path}", timeout=10) as said:
                return said.read()
        except urllib.error.HTTPError as error:
            return None if error.code == 503 else error.read()
        except OSError:
            return None

    def ask(self, path, **words):
        said = json.loads(self.get(f"/api/v1/{path}?{urllib.parse.urlencode(words)}"))
        assert said["status"] == "success", (words, said.get("error"))
        return said["data"]

    def query(self, query):
        return self.ask("query", query=query)["result"]


def at(node):
    return f"127.0.0.1:{node.metrics_port}"
