"""The few requests to object storage that writers and readers of a journal share."""

import json
import re
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple, TypeVar

import structlog
from botocore.exceptions import ClientError

from bridge.errors import ConfigError, SetupError
from bridge.writer.aws_errors import error_code
from bridge.writer.s3_keys import MANIFEST, ListedAppend, entity_folder

__all__ = ["FORMAT", "LISTED_MAX", "JournalObjects", "StoredObject"]

FORMAT = 1
"""Of keys and objects; the journal's manifest names it."""

LISTED_MAX = 1_000
"""Most keys that one request lists."""

_PREFIX = re.compile(r"[\w=-][\w.=-]*(/[\w=-][\w.=-]*)*", re.ASCII)
_PREFIX_MAX = 200
"""It is part of the name of a lifecycle rule, which has at most 255 characters."""

_log = structlog.get_logger("bridge.s3")

T = TypeVar("T")


class StoredObject(NamedTuple):
    """An object's bytes, and the tag of this version of them."""

    body: bytes
    etag: str


class JournalObjects:
    """The objects below one prefix, by the keys of :mod:`bridge.writer.s3_keys`.

    Threads may share it. Errors of requests are boto3's.

    Attributes:
        root: what all whole keys begin with.

    Raises:
        ConfigError: the prefix is none that all servers take as it is.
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
        """An object or a folder, as people and the AWS CLI name it."""
        return f"s3://{self.bucket}/{self.root}{key}"

    def get(self, key: str) -> StoredObject | None:
        """An object, or None if there is none."""
        try:
            found = self.client.get_object(Bucket=self.bucket, Key=self.root + key)
        except ClientError as e:
            if error_code(e) != "NoSuchKey":
                raise
            return None
        return StoredObject(found["Body"].read(), found["ETag"])

    def put(self, key: str, body: bytes, replaces: str | None = None) -> bool:
        """Store an object where there is none, or in place of the one with the ETag `replaces`.

        Returns:
            False if something else is there, or is being written at this moment. That may be this
            very object: the client repeats a request whose answer was lost.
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
        """Rising keys behind `after`, with sizes; `at_once` are asked for as they are needed."""
        pages = self.client.get_paginator("list_objects_v2").paginate(
            Bucket=self.bucket,
            Prefix=self.root + folder,
            MaxKeys=min(at_once, LISTED_MAX),
            **({"StartAfter": self.root + after} if after else {}),
        )
        for page in pages:
            for one in page.get("Contents", ()):
                if not one["Key"].endswith("/"):  # consoles and some servers show folders so
                    yield one["Key"].removeprefix(self.root), one["Size"]

    def listed(
        self, read: Callable[[str, int], T | None], folder: str, after: str, at_once: int
    ) -> Iterator[T]:
        """What `read` makes of the `keys`; the log names those of which it makes nothing."""
        for key, size in self.keys(folder, after, at_once):
            if (found := read(key, size)) is None:
                _log.warning("object_is_not_of_the_journal", object=self.url(key))
            else:
                yield found

    def newest(self, name: str) -> ListedAppend | None:
        """The last append of an entity, if it has any."""
        return next(self.listed(ListedAppend.of, entity_folder(name), "", 1), None)

    def journal_id(self) -> str:
        """What tells this journal from one that was made anew.

        Raises:
            SetupError: there is no journal here, or none that this version knows.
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
            "correct bucket and prefix, or run the version of bridge that made it",
            code="journal-unfit",
        )
