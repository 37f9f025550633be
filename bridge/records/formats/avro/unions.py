"""Choose the branch of a union for a JSON value, without guessing."""

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from bridge.errors import shortened
from bridge.records.formats.avro.model import NAMED, AvroType, aliases_of
from bridge.records.formats.avro.scalars import Converter, MismatchError
from bridge.records.record_bytes import VARINTS

__all__ = ["Union", "best_named", "branch_index", "is_discriminator", "mean_the_same", "names"]

_DISCRIMINATOR: Final = re.compile(r"@class|.*(type|kind)", re.IGNORECASE)
_PLAIN_DISCRIMINATOR: Final = re.compile(r"(@|\$|_|event_?)?(type|kind)|@class", re.IGNORECASE)
_CLASS_NAME: Final = re.compile(r"[.$+]")
_PUNCTUATION: Final = re.compile(r"[\W_]")
_NUMBERS: Final = ("int", "long", "float", "double")
_EXACT, _LOOSE = 2, 1


class _AmbiguousError(MismatchError):
    """A value fits several branches. So the branch of an outer union that holds it fits too."""


class _Branch(NamedTuple):
    type: AvroType
    convert: Converter
    prefix: bytes


class Union:
    """Converts the values of a union.

    Args:
        converters: of its branches. Java refuses two of one name; here the first counts.
        results: shared by the unions of a schema, and cleared after each payload. Without it,
            nested unions would take exponential time.
    """

    def __init__(
        self, union: AvroType, converters: Sequence[Converter], results: dict[Any, Any]
    ) -> None:
        self._branches: dict[str, _Branch] = {}
        for part, convert in zip(union.parts, converters, strict=True):
            self._branches.setdefault(part.name, _Branch(part, convert, branch_index(union, part)))
        self._null = self._branches.pop("null", None)
        self._only = next(iter(self._branches.values())) if len(self._branches) == 1 else None
        self._results = results

    def convert(self, value: Any) -> bytes:
        """Return the union's bytes. Raises `MismatchError`."""
        if value is None and self._null:
            return self._null.prefix
        is_object = type(value) is dict
        if self._only and not (is_object and self._wrapped(value)):
            return self._only.prefix + self._only.convert(value)
        if not is_object:
            return self._choose(value)
        key = (self, id(value))
        if key not in self._results:
            try:
                self._results[key] = value, self._choose(value)
            except MismatchError as e:
                self._results[key] = value, e
        result: bytes | MismatchError = self._results[key][1]
        if isinstance(result, MismatchError):
            raise type(result)(*result.args).within(result.path)
        return result

    def _choose(self, value: Any) -> bytes:
        fits: dict[AvroType, bytes | MismatchError] = {}
        datum: bytes | MismatchError
        errors: dict[AvroType, MismatchError] = {}
        for branch, content, step in self._readings(value):
            try:
                datum = branch.prefix + branch.convert(content)
            except _AmbiguousError as e:
                datum = e.within(step)
            except MismatchError as e:
                errors[branch.type] = e.within(step)
                continue
            if branch.type in fits and not self._only:
                datum = _AmbiguousError(f"fits the branch {branch.type.name} as well as naming it")
            elif branch.type in fits:
                continue  # an optional value needs no name
            fits[branch.type] = datum
        if not fits:
            wrapped = [branch.type for branch in self._wrapped(value)]
            meant = wrapped or _discriminated(errors, value) or errors
            deepest = max(
                (errors[branch] for branch in meant), key=lambda e: len(e.path), default=None
            )
            raise deepest or MismatchError.of_type(value, "a branch of its union")
        chosen = list(fits) if len(fits) == 1 else _discriminated(fits, value) or list(fits)
        if len(chosen) > 1 and not mean_the_same(chosen, value):
            listed = shortened(" and ".join(branch.name for branch in chosen))
            raise _AmbiguousError(
                f'fits the branches {listed}; name one, as in {{"{chosen[0].name}": …}}'
            )
        chosen.sort(key=lambda branch: branch.logical == "big-decimal")  # few readers know it
        if isinstance(datum := fits[chosen[0]], MismatchError):
            raise datum
        return datum

    def _readings(self, value: Any) -> Iterator[tuple[_Branch, Any, str]]:
        """Yield each branch with the part of the value that it would hold, and the path to that."""
        for branch in self._branches.values():
            yield branch, value, ""
        for branch in self._wrapped(value):
            ((name, content),) = value.items()
            if type(content) is str and branch.type.logical in ("decimal", "big-decimal"):
                # Avro's JSON encoding has the bytes in this string, and they may look like digits.
                raise MismatchError("names a decimal, so it must hold a number, not a string")
            yield branch, content, f".{shortened(name)}"

    def _wrapped(self, value: Any) -> list[_Branch]:
        """Return the branches that a value of the form ``{NAME: …}`` names."""
        if type(value) is not dict or len(value) != 1:
            return []
        (name,) = value
        if name in self._branches:
            return [self._branches[name]]
        return [b for b in self._branches.values() if b.type.name.rpartition(".")[2] == name]


def branch_index(union: AvroType, part: AvroType) -> bytes:
    """Return the bytes that precede a value of a union's branch."""
    return VARINTS[union.parts.index(part)]


def mean_the_same(branches: Sequence[AvroType], value: object) -> bool:
    """Return whether a scalar is the same number, or the same string, in all these branches."""
    if sum(branch.kind in NAMED for branch in branches) > 1:
        return False
    if type(value) is str:
        return all(branch.kind in ("string", "enum") for branch in branches)
    return type(value) is not dict and all(
        branch.logical in ("decimal", "big-decimal")
        or (branch.kind in _NUMBERS and not branch.logical)
        for branch in branches
    )


def is_discriminator(key: str) -> bool:
    """Return whether a member may name the type of its object, as ``@type`` and ``$type`` do."""
    return _DISCRIMINATOR.fullmatch(key) is not None


def names(text: object, record: AvroType) -> int:
    """Return how well a value names a record: 0 if not at all, and more for its exact name.

    ``card_payment``, ``com.shop.Events$CardPayment`` and ``Shop.CardPayment, Shop`` all name
    ``CardPayment``.
    """
    if type(text) is not str or record.kind != "record":
        return 0
    if text in (record.name, record.attributes.get("eventType")):
        return _EXACT
    given = {_letters(text), _letters(_CLASS_NAME.split(text.partition(",")[0])[-1])}
    known = (record.name, *aliases_of(record.attributes))
    return _LOOSE * any(_letters(name.rpartition(".")[2]) in given for name in known)


def best_named(scores: dict[AvroType, int]) -> list[AvroType]:
    """Return the types with the highest result of `names`; none if that is 0."""
    best = max(scores.values(), default=0)
    return [branch for branch, score in scores.items() if best and score == best]


def _discriminated(branches: Iterable[AvroType], value: Any) -> list[AvroType]:
    """Return the records that a member of the value names."""
    if type(value) is not dict:
        return []
    return best_named({branch: max(_scores(branch, value), default=0) for branch in branches})


def _scores(record: AvroType, value: dict[str, Any]) -> Iterator[int]:
    defaults = {field.name: field.attributes.get("default") for field in record.fields}
    for key, item in value.items():
        if type(item) is not str or record.kind != "record":
            continue
        if _PLAIN_DISCRIMINATOR.fullmatch(key) or (key not in defaults and is_discriminator(key)):
            yield names(item, record)
        if item == defaults.get(key) and (
            _PLAIN_DISCRIMINATOR.fullmatch(key) or names(item, record)
        ):
            yield _LOOSE  # a literal field


def _letters(name: str) -> str:
    return _PUNCTUATION.sub("", name).lower()
