"""Certificates for database servers and their clients."""

import ipaddress
import shutil
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from tests.services.processes import scratch_folder

__all__ = ["SERVER_NAME", "TlsFiles", "tls_files"]

SERVER_NAME = "database.test"
_PEM = serialization.Encoding.PEM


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
    ca_key, other_key, key = (ec.generate_private_key(ec.SECP256R1()) for _ in range(3))
    private = key.private_bytes(
        _PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    cert = _certificate(SERVER_NAME, key, "ca", ca_key)
    contents = {
        "ca": _certificate("ca", ca_key, "ca", ca_key),
        "other_ca": _certificate("other", other_key, "other", other_key),
        "cert": cert,
        "key": private,
        "key_and_cert": private + cert,
    }
    for name, content in contents.items():
        (folder / f"{name}.pem").write_bytes(content)
    files = TlsFiles(*(folder / f"{name}.pem" for name in contents))
    if key_owner is not None:
        shutil.chown(files.key, key_owner)
        files.key.chmod(0o600)
    return files


def _certificate(subject, key, issuer, issuer_key):
    now, is_ca = datetime.now(UTC), subject == issuer
    names = [x509.DNSName(SERVER_NAME), x509.IPAddress(ipaddress.ip_address("127.0.0.1"))]
    builder = x509.CertificateBuilder(
        issuer_name=x509.Name.from_rfc4514_string(f"CN={issuer}"),
        subject_name=x509.Name.from_rfc4514_string(f"CN={subject}"),
        public_key=key.public_key(),
        serial_number=x509.random_serial_number(),
        not_valid_before=now - timedelta(days=1),
        not_valid_after=now + timedelta(days=1),
    )
    # Python 3.13 verifies strictly, and then requires key identifiers and a CA's key usage.
    signing = x509.KeyUsage(True, False, False, False, False, True, True, False, False)
    for extension, critical in [
        (x509.BasicConstraints(ca=is_ca, path_length=None), True),
        (x509.SubjectKeyIdentifier.from_public_key(key.public_key()), False),
        (x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer_key.public_key()), False),
        (signing, True) if is_ca else (x509.SubjectAlternativeName(names), False),
    ]:
        builder = builder.add_extension(extension, critical)
    return builder.sign(issuer_key, hashes.SHA256()).public_bytes(_PEM)
