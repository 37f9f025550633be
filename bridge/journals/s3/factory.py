"""Object storage as :class:`bridge.journals.watermark.factory.StoreKind` describes it."""

from bridge.config import Journal
from bridge.journals.ports.journal import Installer
from bridge.journals.s3.installer import S3Installer
from bridge.journals.s3.store import S3Store
from bridge.journals.watermark.health import SampledStore

__all__ = ["open_installer", "open_store"]


def open_store(relay: tuple[str, str], journal: Journal, shard: int) -> SampledStore:
    """See the protocol."""
    return S3Store(relay, journal.read_url(), shard)


def open_installer(relay: tuple[str, str], journal: Journal) -> Installer:  # noqa: ARG001
    """See the protocol."""
    return S3Installer(journal.read_url())
