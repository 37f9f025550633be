"""The object storage requests that writers and readers of a journal share."""

import json
import re
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from botocore.exceptions import ClientError

from bridge.errors import ConfigError, SetupError
from bridge.logs import get_logger
from bridge.writer.aws_errors import error_code
from bridge.writer.s3.keys import MANIFEST, ListedAppend, entity_folder

__all__ = ["FORMAT", "LISTED_MAX", "JournalObjects", "StoredObject"]

FORMAT = 1
"""The version of the key and object format, stored in the journal's manifest."""

LISTED_MAX = 1_000
"""The most keys that one request lists."""

_PREFIX = re.compile(r"[\w=-][\w.=-]*(/[\w=-][\w.=-]*)*", re.ASCII)
_PREFIX_MAX = 200
"""It is part of the name of a lifecycle rule, which has at most 255 characters."""

_log = get_logger("bridge.s3")


class StoredObject(NamedTuple):
    """An object's bytes and ETag."""

    body: bytes
    etag: str


class JournalObjects:
    """The objects below one prefix, by the keys of :mod:`bridge.writer.s3.keys`.

    It is thread-safe. Failed requests raise boto3's errors.

    Attributes:
        root: the prefix of all full keys.

    Raises:
        ConfigError: the prefix is not valid on all servers.
    """

    def __init__(self, client: Any, bucket: str, prefix: str) -> None:
        if not _PREFIX.fullmatch(prefix) or len(prefix) > _PREFIX_MAX:
            raise ConfigError(
                f"object storage: {prefix!r} cannot be the prefix of a journal",
                f"use up to {_PREFIX_MAX} characters: names of letters, digits and . _ - = that do "
                "not begin with a dot, with one / between two of them",
            )
        self.client = client
        self.bucket = bucket
        self.root = f"{prefix}/"

    def url(self, key: str = "") -> str:
        """Return the ``s3://`` URL of an object or folder."""
        return f"s3://{self.bucket}/{self.root}{key}"

    def get(self, key: str) -> StoredObject | None:
        """Return an object, or None if it does not exist."""
        try:
            found = self.client.get_object(Bucket=self.bucket, Key=self.root + key)
        except ClientError as e:
            if error_code(e) != "NoSuchKey":
                raise
            return None
        return StoredObject(found["Body"].read(), found["ETag"])

    def put(self, key: str, body: bytes, replaces: str | None = None) -> bool:
        """Create an object, or replace the version with the ETag `replaces`.

        Returns:
            False if the condition failed or a concurrent write is in progress. The conflict may be
                with this very object, because the client repeats a request whose response was lost.
        """
        condition = {"IfNoneMatch": "*"} if replaces is None else {"IfMatch": replaces}
        try:
            self.client.put_object(Bucket=self.bucket, Key=self.root + key, Body=body, **condition)
        except ClientError as e:
            if error_code(e) not in ("PreconditionFailed", "ConditionalRequestConflict"):
                raise
            return False
        return True

    def keys(
        self, folder: str, after: str = "", at_once: int = LISTED_MAX
    ) -> Iterator[tuple[str, int]]:
        """Yield the keys after `after` in order, with sizes, listing `at_once` per request."""
        pages = self.client.get_paginator("list_objects_v2").paginate(
            Bucket=self.bucket,
            Prefix=self.root + folder,
            MaxKeys=min(at_once, LISTED_MAX),
            **({"StartAfter": self.root + after} if after else {}),
        )
        for page in pages:
            for listed in page.get("Contents", ()):
                if not listed["Key"].endswith("/"):  # a folder placeholder of a console or server
                    yield listed["Key"].removeprefix(self.root), listed["Size"]

    def listed[T](
        self, read: Callable[[str, int], T | None], folder: str, after: str, at_once: int
    ) -> Iterator[T]:
        """Yield the keys as parsed by `read`, and log those for which it returns None."""
        for key, size in self.keys(folder, after, at_once):
            if (found := read(key, size)) is None:
                _log.warning("object_is_not_of_the_journal", object=self.url(key))
            else:
                yield found

    def newest(self, name: str) -> ListedAppend | None:
        """Return the last append of an entity, if it has any."""
        return next(self.listed(ListedAppend.of, entity_folder(name), "", 1), None)

    def journal_id(self) -> str:
        """Return the journal's id, which changes if the journal is recreated.

        Raises:
            SetupError: there is no journal here, or its format is unknown.
        """
        found = self.get(MANIFEST)
        if found is None:
            raise SetupError(
                f"there is no journal at {self.url()}",
                "run `bridge init`, or correct bucket and prefix",
                code="journal-unfit",
            )
        try:
            manifest = json.loads(found.body)
        except ValueError:
            manifest = None
        match manifest:
            case {"format": int(number), "id": str(journal_id)} if number == FORMAT:
                return journal_id
        raise SetupError(
            f"{self.url(MANIFEST)} does not describe a journal of format {FORMAT}",
            "correct bucket and prefix, or run the version of bridge that created it",
            code="journal-unfit",
        )
