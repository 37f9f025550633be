"""A schema registry that answers as Confluent's, Karapace or Redpanda do on bridge's routes.

The routes and errors follow Confluent's ``rest/resources`` and ``ContextFilter``, Karapace's
``api/controller.py``, and Redpanda's ``schema_registry/handlers.cc`` and ``error.cc``. Every
subject's rule is transitive: a field that any version lacks needs a default.
"""

import json
import re
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import unquote, urlsplit

__all__ = ["VENDORS", "MockRegistry", "mock_registry"]

VENDORS = ("confluent", "karapace", "redpanda")

_NO_ROUTE = {
    "confluent": {"error_code": 404, "message": "HTTP 404 Not Found"},
    "karapace": "Not Found",
    "redpanda": {"message": "Not found", "code": 404},
}
_Response = tuple[int, object]


def _error(code: int, message: str) -> _Response:
    return int(str(code)[:3]), {"error_code": code, "message": message}


class MockRegistry:
    """The registry's state.

    Attributes:
        subjects: the versions of each subject, which has the prefix ``:.CONTEXT:`` in a context.
        read_only: the subjects in that mode; "" is the whole registry. Karapace has no such mode.
        hidden: the subjects for which the user has no privileges, in Karapace.
    """

    def __init__(self, vendor: str) -> None:
        self.vendor, self.url = vendor, ""
        self.subjects: dict[str, list[dict[str, Any]]] = {}
        self.read_only: set[str] = set()
        self.hidden: set[str] = set()

    def add(self, subject: str, schema: object, *references: str, **more: str) -> int:
        """Add a version that refers to the first versions of other subjects, and return its id."""
        schema_id = 1 + sum(map(len, self.subjects.values()))
        versions = self.subjects.setdefault(subject, [])
        found = {"subject": subject, "version": len(versions) + 1, "id": schema_id, **more}
        if references:
            found["references"] = [{"name": s, "subject": s, "version": 1} for s in references]
        versions.append(found | {"schema": json.dumps(schema)})
        return schema_id

    def respond(self, path: str, schema: Any) -> _Response:
        """Return the status and body for a request, which is a GET if it has no schema."""
        context = ""
        if self.vendor == "confluent" and (found := re.fullmatch(r"/contexts/([^/]+)(/.*)", path)):
            context, path = f":{found[1]}:", found[2]
        match [unquote(part) for part in path.split("/")[1:]]:
            case ["subjects"]:  # without a context, Confluent lists those of all contexts
                return 200, [name for name in self.subjects if name.startswith(context)]
            case ["schemas", "ids", number]:
                every = (one for versions in self.subjects.values() for one in versions)
                known = [one for one in every if str(one["id"]) == number]
                return (200, known[0]) if known else _error(40403, "Schema not found")
            case ["mode"]:
                return 200, {"mode": "READONLY" if "" in self.read_only else "READWRITE"}
            case ["mode", name]:
                return self._mode(context + name)
            case ["subjects", name, *rest]:
                return self._subject(context + name, rest, schema)
            case ["compatibility", "subjects", name, "versions", *version] if (
                version or self.vendor == "confluent"
            ):
                return self._test(context + name, version, schema)
        return 404, _NO_ROUTE[self.vendor]

    def _mode(self, name: str) -> _Response:
        if self.vendor == "karapace":
            return (200, {"mode": "READWRITE"}) if name in self.subjects else _error(40401, name)
        return (200, {"mode": "READONLY"}) if name in self.read_only else _error(40409, name)

    def _subject(self, name: str, rest: list[str], schema: Any) -> _Response:
        versions = self.subjects.get(name, [])
        if name in self.hidden or not (versions or rest == ["versions"]):
            return _error(40401, f"Subject '{name}' not found.")
        if schema is None:
            return 200, versions[-1 if rest[1] == "latest" else int(rest[1]) - 1]
        if same := [one for one in versions if json.loads(one["schema"]) == schema]:
            return 200, same[0]
        if not rest:
            return _error(40403, "Schema not found")
        if self.read_only & {"", name}:
            return _error(42205, f"Subject {name} is in read-only mode")
        if not _is_compatible(schema, versions):
            return _error(409, "Schema being registered is incompatible with an earlier schema")
        return 200, {"id": self.add(name, schema)}

    def _test(self, name: str, version: list[str], schema: Any) -> _Response:
        versions = self.subjects.get(name, [])
        if self.vendor == "confluent":
            versions = versions[-1:] if version else versions
        elif not versions:
            return _error(40402 if self.vendor == "karapace" else 40401, "not found")
        return 200, {"is_compatible": _is_compatible(schema, versions)}


def _is_compatible(schema: Any, versions: list[dict[str, Any]]) -> bool:
    required = {field["name"] for field in schema["fields"] if "default" not in field}
    earlier = (json.loads(one["schema"])["fields"] for one in versions)
    return all(required <= {field["name"] for field in fields} for fields in earlier)


@contextmanager
def mock_registry(vendor: str) -> Iterator[MockRegistry]:
    """Serve an empty registry on the loopback interface."""
    registry = MockRegistry(vendor)

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            request = json.loads(self.rfile.read(int(self.headers["Content-Length"] or 0)) or "{}")
            schema = json.loads(request.get("schema", "null"))
            status, body = registry.respond(urlsplit(self.path).path, schema)
            self.send_response(status)
            self.end_headers()
            self.wfile.write(json.dumps(body).encode())

        do_POST = do_GET  # noqa: N815

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        registry.url = f"http://127.0.0.1:{server.server_port}"
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield registry
        finally:
            server.shutdown()
            thread.join()
