"""The operator's name, for audit records."""

import getpass
import os
import socket

__all__ = ["operator_name"]


def operator_name() -> str:
    """Return ``user@host``."""
    try:
        user = getpass.getuser()
    except KeyError, OSError:  # in a container, the uid may have no name
        user = f"uid {os.getuid()}"
    return f"{user}@{socket.gethostname()}"
