"""This module provides a client for the console's JSON API."""
import http.client
import json
import urllib.parse

from kit.durable import ask_all
from kit.until import until
from kit.wire import Refused

API = "/ui/api/v1/"


def escaped(data):
    """Returns bytes in the form that the API uses for keys and values."""
    return "".join(chr(c) if 32 <= c < 127 and c != 92 else f"\\x{c:02x}" for c in data)


class Console:
    """A Console sends requests to one node. `headers` are added to every request, and None removes a header."""

    def __init__(self, node, headers=None, tls=None, host="127.0.0.1", source=None):
        self.node, self.tls, self.host = node, tls, host
        self.source = (source, 0) if source else None
        self.headers = {"X-Loom-Console": "1", **(headers or {})}

    def request(self, method, path, body=None, headers=None):
        """Returns (status, headers, body)."""
        how = {"timeout": 60, "source_address": self.source, **({"context": self.tls} if self.tls else {})}
        kind = http.client.HTTPSConnection if self.tls else http.client.HTTPConnection
        connection = kind(self.host, self.node.health_port, **how)
        try:
            sent = {name: value for name, value in {**self.headers, **(headers or {})}.items() if value is not None}
            connection.request(method, path, body, sent)
            response = connection.getresponse()
            return response.status, response.headers, response.read()
        finally:
            connection.close()

    def call(self, method, endpoint, /, **parameters):
        """Returns the JSON of the response, which may be an error. It retries while the node is unavailable."""
        def answered():
            reply = self.call_once(method, endpoint, **parameters)
            return reply if reply.get("error", {}).get("code") != "unavailable" else None

        return until(answered, f"{endpoint} to be available", 60)

    def call_once(self, method, endpoint, /, **parameters):
        form = urllib.parse.urlencode(parameters)
        status, headers, body = (self.request(method, API + endpoint, form) if method == "POST" else
                                 self.request(method, f"{API}{endpoint}?{form}"))
        assert headers["Content-Type"] == "application/json", (status, body)
        reply = json.loads(body)
        assert (status == 200) == ("error" not in reply), (status, reply)
        return reply

    def succeed(self, method, endpoint, /, **parameters):
        reply = self.call(method, endpoint, **parameters)
        assert "error" not in reply, (endpoint, parameters, reply)
        return reply

    def get(self, endpoint, /, **parameters):
        return self.succeed("GET", endpoint, **parameters)

    def post(self, endpoint, /, **parameters):
        return self.succeed("POST", endpoint, **parameters)

    def error(self, method, endpoint, /, **parameters):
        """Returns the code of the error, or None if the request succeeded."""
        return self.call(method, endpoint, **parameters).get("error", {}).get("code")

    def login(self, user, password):
        self.headers["Authorization"] = "Bearer " + self.post("login", user=user, password=password)["token"]
        return self

    def pages(self, endpoint, /, **parameters):
        cursor = "0"
        while True:
            page = self.get(endpoint, cursor=cursor, **parameters)
            yield page
            cursor = page["cursor"]
            if cursor == "0":
                return

    def keys(self, **parameters):
        """Returns {name: details} of all keys."""
        return {key["key"]: key for page in self.pages("keys", **parameters) for key in page["keys"]}

    def items(self, key, **parameters):
        return [item for page in self.pages("key", key=key, **parameters) for item in page["items"]]


def run(node, *commands):
    """Runs the commands on the client port, again if one is refused, and returns the last reply."""
    def accepted():
        with node.wire(limit_s=60) as wire:
            replies = ask_all(wire, commands)
        refusals = [reply for reply in replies if isinstance(reply, Refused)]
        # A command may fail only because an earlier one was refused for a moment, so the first refusal decides.
        assert not (refusals and refusals[0].startswith(("ERR", "NOPERM", "NOAUTH"))), refusals
        return not refusals and replies

    return until(accepted, "the commands to be accepted", 60)[-1]
