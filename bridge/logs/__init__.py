"""Logging: redacted records for the standard library, and the command's output to stderr."""

from bridge.logs.logger import get_logger
from bridge.logs.output import bind_process, configure_logging, redact_event

__all__ = ["bind_process", "configure_logging", "get_logger", "redact_event"]
