"""The read-only HTTP server of the service port, which runs on its own thread."""

import json
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager

import uvicorn
from prometheus_client.exposition import choose_encoder
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import RedirectResponse, Response
from starlette.routing import Route
from starlette.types import ASGIApp, Receive, Scope, Send

from bridge import span_hooks
from bridge.errors import ConfigError
from bridge.service.health import Health, Monitor
from bridge.service.page import render_page, stylesheet
from bridge.service.public_errors import error_json

__all__ = ["serving"]

_HEADERS = {
    "Cache-Control": "no-store",
    "Content-Security-Policy": (
        "default-src 'none'; style-src 'self'; base-uri 'none'; form-action 'none'; "
        "frame-ancestors 'none'"
    ),
    "X-Content-Type-Options": "nosniff",
}
_END_S = 2


@contextmanager
def serving(monitor: Monitor, host: str, port: int) -> Iterator[None]:
    """Serve probes, metrics and status while the block runs.

    Raises:
        ConfigError: the port cannot be opened.
    """
    config = uvicorn.Config(
        _untraced(_application(monitor)),
        loop="asyncio",
        http="h11",
        ws="none",
        lifespan="off",
        log_config=None,
        access_log=False,
        server_header=False,
        proxy_headers=False,
        workers=1,  # else WEB_CONCURRENCY is read
        timeout_graceful_shutdown=_END_S,
    )
    server = uvicorn.Server(config)
    with _listen(host, port) as listener:
        thread = threading.Thread(
            target=server.run, args=([listener],), name="bridge-service", daemon=True
        )
        thread.start()
        try:
            yield
        finally:
            server.should_exit = True
            thread.join(_END_S + 1)


def _listen(host: str, port: int) -> socket.socket:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    try:
        both = host == "::" and socket.has_dualstack_ipv6()
        return socket.create_server((host, port), family=family, dualstack_ipv6=both)
    except (OSError, TypeError) as error:  # TypeError: a host name that cannot be encoded
        raise ConfigError(
            f"service.port: cannot listen on {host} port {port}: {error}",
            "check service.host, and give each process on a machine its own port, for example "
            "with BRIDGE_SERVICE__PORT",
            code="service-port",
        ) from error


def _untraced(application: ASGIApp) -> ASGIApp:
    """Probes and scrapes are polls too, of which Starlette's instrumentation would make spans."""

    async def serve(scope: Scope, receive: Receive, send: Send) -> None:
        with span_hooks.untraced():
            await application(scope, receive, send)

    return serve


def _application(monitor: Monitor) -> Starlette:
    async def livez(_: Request) -> Response:
        stuck = monitor.stuck()
        return _respond("ok\n") if stuck is None else _respond(f"{stuck}\n", status=503)

    async def readyz(request: Request) -> Response:
        health = monitor.health()
        if health.ready and "verbose" not in request.query_params:
            return _respond("ok\n")
        return _respond(_explained(health), status=200 if health.ready else 503)

    async def metrics(request: Request) -> Response:
        encode, media_type = choose_encoder(request.headers.get("accept", ""))
        return _respond(encode(monitor.registry), media_type)

    async def status_json(_: Request) -> Response:
        return _respond(json.dumps(monitor.status(), indent=2) + "\n", "application/json")

    async def status_page(_: Request) -> Response:
        return _respond(render_page(monitor.status()), "text/html")

    async def status_css(_: Request) -> Response:
        return _respond(stylesheet(), "text/css")

    async def root(_: Request) -> Response:
        return RedirectResponse("status")

    return Starlette(
        routes=[
            Route("/", root),
            Route("/livez", livez),
            Route("/readyz", readyz),
            Route("/metrics", metrics),
            Route("/api/v1/status", status_json),
            Route("/status", status_page),
            Route("/status.css", status_css),
        ]
    )


def _explained(health: Health) -> str:
    error = error_json(health.error)
    if error is None:
        return f"{health.state}\n"
    hint = f"  → {error['hint']}\n" if error["hint"] else ""
    return f"{health.state} ({error['code']}): {error['message']}\n{hint}"


def _respond(body: str | bytes, media_type: str = "text/plain", status: int = 200) -> Response:
    content = body.encode(errors="backslashreplace") if isinstance(body, str) else body
    return Response(content, status, _HEADERS, media_type)
