"""A certificate authority for tests."""

import datetime
from ipaddress import ip_address

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import pkcs12

__all__ = ["Identity"]

_PEM = serialization.Encoding.PEM


class Identity:
    """A key and its certificate for `name`: a CA's own without `issuer`."""

    def __init__(self, name, issuer=None, *, valid_days=30, addresses=()):
        self.key = ec.generate_private_key(ec.SECP256R1())
        self.subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
        now, signer = datetime.datetime.now(datetime.UTC), issuer or self
        names = [x509.DNSName(name), *(x509.IPAddress(ip_address(one)) for one in addresses)]
        # Python verifies strictly: it requires key identifiers, and a CA's key usage.
        signed_by = x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.key.public_key())
        usage = x509.KeyUsage(True, False, False, False, True, issuer is None, False, False, False)
        self.certificate = (
            x509.CertificateBuilder()
            .subject_name(self.subject)
            .issuer_name(signer.subject)
            .public_key(self.key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - datetime.timedelta(days=2))
            .not_valid_after(now + datetime.timedelta(days=valid_days))
            .add_extension(x509.BasicConstraints(ca=issuer is None, path_length=None), True)
            .add_extension(x509.SubjectAlternativeName(names), False)
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(self.key.public_key()), False)
            .add_extension(signed_by, False)
            .add_extension(usage, True)
            .sign(signer.key, hashes.SHA256())
        )
        self.certificate_pem = self.certificate.public_bytes(_PEM).decode()

    def key_pem(self, password=None):
        """Return the private key as PKCS#8."""
        pkcs8 = serialization.PrivateFormat.PKCS8
        return self.key.private_bytes(_PEM, pkcs8, _encryption(password)).decode()

    def keystore(self, password):
        """Return key and certificate as PKCS#12."""
        encryption = _encryption(password)
        return pkcs12.serialize_key_and_certificates(
            b"key", self.key, self.certificate, None, encryption
        )


def _encryption(password):
    if password is None:
        return serialization.NoEncryption()
    return serialization.BestAvailableEncryption(password.encode())
