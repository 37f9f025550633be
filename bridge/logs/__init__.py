"""Logging: structlog on top of the standard library, everything to stderr, redacted."""

from bridge.logs.output import bind_process, configure_logging, redact_event

__all__ = ["bind_process", "configure_logging", "redact_event"]
