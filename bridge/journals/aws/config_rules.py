"""The URL rule of the backends that boto3 connects to."""

from bridge.journals.ports.backend import Backend
from bridge.journals.shared.config_rules import server_url_problem

__all__ = ["aws_url_problem"]


def aws_url_problem(url: str, backend: Backend, *, path: str) -> str | None:
    """Check a URL as `server_url_problem` does, and refuse credentials in it."""
    if "@" in url:
        return "contains credentials: they are found as the AWS CLI finds them, never in the URL"
    return server_url_problem(url, backend, path=path)
