"""This module runs Prometheus with the alert rules in deploy/."""
import json
import subprocess
import time
import urllib.parse
import urllib.request

import yaml

from kit import programs, where
from kit.scene import free_port
from kit.until import until

DEPLOY = where.SOURCE / "deploy"
RULES = DEPLOY / "prometheus" / "rules.yml"


class Prometheus:
    def __init__(self, scene, *targets, jobs=None, port=None, **job):
        """Scrapes the targets as the job "loomcache", or else the `jobs`, which are {name: targets}."""
        self.port = port or free_port()
        self.errors = scene.directory / "prometheus.log"
        config = {"global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
                  "rule_files": [str(RULES)],
                  "scrape_configs": [{"job_name": name, **job, "static_configs": [{"targets": list(some)}]}
                                     for name, some in (jobs or {"loomcache": targets}).items()]}
        self.n_targets = sum(len(job["static_configs"][0]["targets"]) for job in config["scrape_configs"])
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

    def query(self, query, **words):
        return self.ask("query", query=query, **words)["result"]

    def scraped(self, n_down=0):
        """Returns a time at which the latest scrape of every target had begun after this call, and n_down had failed.
        """
        def count(query, **words):
            return sum(int(one["value"][1]) for one in self.query(f"count({query})", **words))

        def all_scraped_after(moment):
            until(lambda: count(f"timestamp(up) > {moment}") == self.n_targets, "a scrape of every target", 60)

        def attempt():
            all_scraped_after(time.time())
            moment = round(time.time(), 3)
            all_scraped_after(moment)  # A scrape in progress would still add samples before that moment.
            return count("up == 0", time=moment) == n_down and moment
        return until(attempt, f"scrapes of which {n_down} fail", 60)


def at(node):
    return f"127.0.0.1:{node.metrics_port}"
