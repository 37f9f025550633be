"""Reduce a record to the digests by which a poller's record is matched with the relay's."""

import json
from collections.abc import Iterable
from typing import NamedTuple

from bridge.envelope.headers import Header
from bridge.kafka.canonical_content import CanonicalContent, is_trace_header
from bridge.ops.cut_over.comparison import digest

__all__ = ["ContentDigests"]


class ContentDigests(NamedTuple):
    """The digests of a record's canonical parts.

    Attributes:
        key: None if it has no key.
    """

    key: int | None
    value: int
    headers: dict[str, int]

    @classmethod
    def of(
        cls,
        canonical: CanonicalContent,
        key: bytes | None,
        value: bytes | None,
        headers: Iterable[Header],
    ) -> "ContentDigests":
        """Leave out empty headers and those of tracing, as the proof of `bridge discover` does."""
        digests = {}
        for name, text in headers:
            data = text.encode() if isinstance(text, str) else text
            if data and not is_trace_header(name):
                digests[name] = digest(canonical.header(name, data))
        return cls(digest(key) if key else None, digest(canonical.value(value)), digests)

    @property
    def form(self) -> str:
        """Whether it has a key, and the names of its headers."""
        return json.dumps([self.key is not None, sorted(self.headers)])

    def digest_in(self, form: str) -> int:
        """Return a digest of the parts that a record of this form has."""
        has_key, names = json.loads(form)
        key = self.key if has_key else None
        headers = [(name, self.headers.get(name)) for name in names]
        return digest(repr((key, self.value, headers)).encode())
