"""The bucket's lifecycle rules: one expires the index, and none may remove events."""

import json
import shlex
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from botocore.exceptions import ClientError

from bridge.journals.ports.findings import Finding, warning
from bridge.writer.aws_errors import error_code
from bridge.writer.s3.keys import EVENTS, INDEX, MANIFEST, STATE
from bridge.writer.s3.objects import JournalObjects

__all__ = ["Lifecycle"]

_Rule = Mapping[str, Any]

_INDEX_DAYS = 7
"""A relay that was down for longer finds the older events by its first sweep."""

_ARCHIVES = ("GLACIER", "DEEP_ARCHIVE")
_MINIMUM_SIZE = "TransitionDefaultMinimumObjectSize"


class Lifecycle:
    """The bucket's current rules. S3 can only replace all of them together.

    Attributes:
        refusal: why they cannot be read, if so; then nothing is changed.
    """

    def __init__(self, objects: JournalObjects) -> None:
        self._objects = objects
        self._id = f"bridge-index:{objects.root}"
        self.refusal: str | None = None
        found: Mapping[str, Any] = {}
        try:
            found = objects.client.get_bucket_lifecycle_configuration(Bucket=objects.bucket)
        except ClientError as e:
            if error_code(e) in ("AccessDenied", "NotImplemented"):
                self.refusal = error_code(e)
            elif error_code(e) != "NoSuchLifecycleConfiguration":
                raise
        self._rules: Sequence[_Rule] = found.get("Rules", ())
        self._others = [rule for rule in self._rules if rule.get("ID") != self._id]
        self._kept = {_MINIMUM_SIZE: found[_MINIMUM_SIZE]} if _MINIMUM_SIZE in found else {}

    def with_expiry(self) -> Sequence[_Rule] | None:
        """Return the rules with an expiry for the index; None if no change is needed or
        possible.
        """
        if self.refusal is not None or self._index_expires():
            return None
        ours = {
            "ID": self._id,
            "Status": "Enabled",
            "Filter": {"Prefix": self._objects.root + INDEX},
            "Expiration": {"Days": _INDEX_DAYS},
            "NoncurrentVersionExpiration": {"NoncurrentDays": 1},
        }
        return [*self._others, ours]

    def without_expiry(self) -> Sequence[_Rule] | None:
        """Return the rules without bridge's own; None if it has none."""
        return self._others if len(self._others) < len(self._rules) else None

    def commands(self, rules: Sequence[_Rule] | None) -> list[str]:
        """Return the shell commands that are equivalent to `replace`."""
        if rules is None:
            return []
        operation, request = self._request(rules)
        text = shlex.quote(json.dumps(request, default=str))
        return [f"aws s3api {operation.replace('_', '-')} --cli-input-json {text}"]

    def replace(self, rules: Sequence[_Rule] | None) -> None:
        """Replace the bucket's rules, unless `rules` is None."""
        if rules is not None:
            operation, request = self._request(rules)
            getattr(self._objects.client, operation)(**request)

    def findings(self) -> Iterator[Finding]:
        """Yield the risks in the rules."""
        index = self._objects.url(INDEX)
        if self.refusal is not None:
            yield warning(
                f"the lifecycle rules of {self._objects.bucket} cannot be read: {self.refusal}",
                f"ensure that objects in {index} are deleted after some days, and no others",
            )
        elif not self._index_expires():
            yield warning(f"no rule lets {index} expire: it grows forever", "run `bridge init`")
        needed = [self._objects.root + part for part in (EVENTS, STATE, MANIFEST)]
        for rule in filter(_removes_objects, self._rules):
            prefix = _prefix(rule)
            if any(key.startswith(prefix) or prefix.startswith(key) for key in needed):
                yield warning(
                    f"lifecycle rule {rule.get('ID', prefix)!r} may delete or archive objects of "
                    f"{self._objects.url()}: events would be lost, and their numbers used again",
                    f"narrow the rule: only {index} may expire",
                )

    def _index_expires(self) -> bool:
        index = self._objects.root + INDEX
        return any(_removes_objects(rule) and _prefix(rule) == index for rule in self._rules)

    def _request(self, rules: Sequence[_Rule]) -> tuple[str, Mapping[str, Any]]:
        bucket = {"Bucket": self._objects.bucket}
        if not rules:
            return "delete_bucket_lifecycle", bucket
        request = {**bucket, **self._kept, "LifecycleConfiguration": {"Rules": rules}}
        return "put_bucket_lifecycle_configuration", request


def _prefix(rule: _Rule) -> str:
    """Return a rule's prefix, which S3 allows in three places."""
    chosen = rule.get("Filter", rule)
    return str(chosen.get("And", chosen).get("Prefix", ""))


def _removes_objects(rule: _Rule) -> bool:
    expires = any(key in rule.get("Expiration", ()) for key in ("Days", "Date"))
    archives = any(
        transition.get("StorageClass") in _ARCHIVES for transition in rule.get("Transitions", ())
    )
    return rule["Status"] == "Enabled" and (expires or archives)
