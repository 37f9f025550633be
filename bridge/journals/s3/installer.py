"""The `Installer` for object storage, and its tests of the S3 features that a journal needs."""

import json
import uuid
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from itertools import islice

from bridge.errors import SetupError
from bridge.journals.ports.findings import Inspection, error
from bridge.journals.ports.journal import Installer
from bridge.journals.s3.lifecycle import Lifecycle
from bridge.journals.s3.session import S3Session
from bridge.journals.shared.messages import holds_events, refuse_role
from bridge.logs import get_logger
from bridge.writer.aws_errors import s3_errors
from bridge.writer.s3.keys import EVENTS, INDEX, MANIFEST, STATE
from bridge.writer.s3.objects import FORMAT, LISTED_MAX, JournalObjects

__all__ = ["S3Installer"]

_FOLDERS = (EVENTS, INDEX, STATE)

_log = get_logger("bridge.s3")

PROBES = f"{STATE}probe."
"""The key prefix of the probe objects."""

_NAMES = "cadb"
"""The objects' names in the order of writing, which is neither ascending nor descending."""


class S3Installer(Installer):
    """Creates a journal under a prefix; the bucket itself is neither created nor removed."""

    def __init__(self, url: str) -> None:
        self._url = url

    def plan(self, relay_role: str | None) -> Sequence[str]:
        with self._objects(relay_role) as objects:
            make = f"echo '{_manifest()}' | aws s3 cp - {objects.url(MANIFEST)}"
            rules = Lifecycle(objects)
            return ([make] if _is_new(objects) else []) + rules.commands(rules.with_expiry())

    def install(self, relay_role: str | None) -> None:
        """Probe before writing the manifest: writers require it, so none uses an unfit server."""
        with self._objects(relay_role) as objects:
            new = _is_new(objects)
            probe(objects)
            if new:
                objects.put(MANIFEST, _manifest().encode())
            rules = Lifecycle(objects)
            rules.replace(rules.with_expiry())
            if rules.refusal is not None:
                _log.warning("index_expiry_not_set", index=objects.url(INDEX), why=rules.refusal)

    def removal_plan(self, relay_role: str | None, *, drop_events: bool) -> Sequence[str]:
        with self._objects(relay_role) as objects:
            if not _is_journal(objects):
                return []
            rules = Lifecycle(objects)
            commands = [
                *(f"aws s3 rm --recursive {objects.url(folder)}" for folder in _FOLDERS),
                *rules.commands(rules.without_expiry()),
                f"aws s3 rm {objects.url(MANIFEST)}",
            ]
        return [
            command if drop_events else f"{command} # only if there are no events"
            for command in commands
        ]

    def uninstall(self, relay_role: str | None, *, drop_events: bool) -> None:
        """Delete the manifest last, because it proves that the folders are bridge's."""
        with self._objects(relay_role) as objects:
            if not _is_journal(objects):
                return
            if drop_events:
                _empty(objects, EVENTS)
            elif any(objects.keys(EVENTS, at_once=1)):
                raise holds_events(objects.url())
            _empty(objects, INDEX)
            _empty(objects, STATE)
            rules = Lifecycle(objects)
            rules.replace(rules.without_expiry())
            _delete(objects, [MANIFEST])

    def inspect(self) -> Inspection:
        try:
            with self._objects(None) as objects:
                objects.journal_id()
                probe(objects)
                return Inspection(tuple(Lifecycle(objects).findings()))
        except SetupError as e:
            return Inspection((error(e.what, e.hint or ""),))

    @contextmanager
    def _objects(self, relay_role: str | None) -> Iterator[JournalObjects]:
        refuse_role(relay_role, "object storage", "grant access in an IAM policy")
        session = S3Session(self._url)
        with closing(session), s3_errors(session.objects.url(), "try again"):
            yield session.objects


def _manifest() -> str:
    return json.dumps({"format": FORMAT, "id": uuid.uuid4().hex})


def _is_journal(objects: JournalObjects) -> bool:
    """Return whether there is a manifest; raise if it is not bridge's."""
    return objects.get(MANIFEST) is not None and bool(objects.journal_id())


def _is_new(objects: JournalObjects) -> bool:
    """Return whether to create the journal; refuse other objects, which would expire with it."""
    keys = (key for folder in _FOLDERS for key, _ in objects.keys(folder, at_once=10))
    taken = next((key for key in keys if not key.startswith(PROBES)), None)
    if _is_journal(objects):  # checked last: another `init` may have been faster
        return False
    if taken is not None:
        raise SetupError(
            f"{objects.url(taken)} is there, but no {MANIFEST}: the prefix is used otherwise",
            f"choose another prefix, or restore {objects.url(MANIFEST)}",
            code="install-conflict",
        )
    return True


def _empty(objects: JournalObjects, folder: str) -> None:
    keys = (key for key, _ in objects.keys(folder))
    while some := list(islice(keys, LISTED_MAX)):
        _delete(objects, some)


def _delete(objects: JournalObjects, keys: Sequence[str]) -> None:
    named = {"Objects": [{"Key": objects.root + key} for key in keys], "Quiet": True}
    if failed := objects.client.delete_objects(Bucket=objects.bucket, Delete=named).get("Errors"):
        raise SetupError(
            f"{failed[0]['Key']} in {objects.bucket} was not deleted: {failed[0]['Code']}",
            "allow it, and uninstall again",
            code="database-privilege",
        )


def probe(objects: JournalObjects) -> None:
    """Write a few small objects, and delete them again.

    Raises:
        SetupError: the server cannot hold a journal.
    """
    stem = f"{PROBES}{uuid.uuid4().hex}-"
    try:
        fault = _fault(objects, stem)
    finally:
        for name in _NAMES:
            objects.client.delete_object(Bucket=objects.bucket, Key=objects.root + stem + name)
    if fault is not None:
        raise SetupError(
            f"the server of {objects.url()} {fault}",
            "use a server, or a version of it, with conditional writes and consistent, sorted "
            "listings; a proxy in front of it must pass all headers on",
            code="database-settings",
        )


def _fault(objects: JournalObjects, stem: str) -> str | None:
    keys = [stem + name for name in _NAMES]
    for key in keys:
        objects.put(key, b"first")
    lowest, *others = sorted(keys)
    found = objects.get(lowest)
    if found is None or list(objects.keys(stem, lowest)) != [(key, 5) for key in others]:
        return "does not show objects at once, sorted and with their sizes: events would be missed"
    if objects.put(lowest, b"second"):
        return "ignores If-None-Match: writers would overwrite each other's events"
    objects.put(lowest, b"third", replaces=found.etag)
    if objects.get(lowest) == found or objects.put(lowest, b"fourth", replaces=found.etag):
        return "does not honour If-Match: relays could not keep their witnesses"
    return None
