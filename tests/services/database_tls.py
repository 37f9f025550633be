"""Certificates for database servers and their clients."""

import shutil
from dataclasses import dataclass
from pathlib import Path

from tests.services.certificates import Identity
from tests.services.processes import scratch_folder

__all__ = ["SERVER_NAME", "TlsFiles", "tls_files"]

SERVER_NAME = "database.test"


@dataclass(frozen=True)
class TlsFiles:
    """PEM files. `ca` has signed `cert`, for 127.0.0.1 and `SERVER_NAME` but not `localhost`."""

    ca: Path
    other_ca: Path
    cert: Path
    key: Path
    key_and_cert: Path


def tls_files(key_owner=None):
    """Create the files; PostgreSQL insists that only its user can read the key."""
    folder = scratch_folder("tls")
    folder.chmod(0o755)
    ca = Identity("ca")
    server = Identity(SERVER_NAME, ca, addresses=["127.0.0.1"])
    contents = {
        "ca": ca.certificate_pem,
        "other_ca": Identity("other").certificate_pem,
        "cert": server.certificate_pem,
        "key": server.key_pem(),
        "key_and_cert": server.key_pem() + server.certificate_pem,
    }
    for name, content in contents.items():
        (folder / f"{name}.pem").write_text(content)
    files = TlsFiles(*(folder / f"{name}.pem" for name in contents))
    if key_owner is not None:
        shutil.chown(files.key, key_owner)
        files.key.chmod(0o600)
    return files
