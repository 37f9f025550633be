"""The adapters of a journal in object storage."""

from typing import Final

from bridge.journals.s3.installer import S3Installer
from bridge.journals.s3.store import S3Store
from bridge.journals.s3.verify import S3Source
from bridge.journals.watermark.factory import WatermarkFactories

__all__ = ["FACTORIES"]

FACTORIES: Final = WatermarkFactories(
    new_store=lambda target, shard: S3Store(target.relay, target.url, shard),
    new_installer=lambda target: S3Installer(target.url),
    new_source=lambda target, heads, max_bytes: S3Source(target.url, heads, max_bytes),
    index_period_ms=500,  # each listing is billed, also while nothing is written
)
