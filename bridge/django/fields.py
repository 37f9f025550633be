"""Model fields for those of bridge's columns whose type differs between databases.

Each has the same value on every database, so a dump of one can be loaded into another.
"""

import json
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from django.db import models

__all__ = ["BytesField", "JsonField", "NameField", "TagsField"]

if TYPE_CHECKING:
    _Text = models.TextField[Any, Any]
    _Binary = models.BinaryField[Any, Any]
else:
    _Text, _Binary = models.TextField, models.BinaryField


class NameField(_Text):
    """A string that is `VARBINARY` on MySQL."""

    def from_db_value(self, value: str | bytes, *_: object) -> str:
        return value.decode() if isinstance(value, bytes) else value


class BytesField(_Binary):
    """Bytes that may be part of a composite primary key."""

    def from_db_value(self, value: Any, *_: object) -> Any:
        return value.encode() if isinstance(value, str) else value  # SQLite has no column types

    def get_prep_value(self, value: Any) -> Any:
        return self.to_python(value)  # `loaddata` leaves the parts of a key in Base64


class JsonField(_Text):
    """A JSON array or object. Anything else that a foreign writer has stored stays a string."""

    def from_db_value(self, value: Any, *_: object) -> Any:
        return self.to_python(value)

    def to_python(self, value: Any) -> Any:
        with suppress(TypeError, ValueError):
            if isinstance(parsed := json.loads(value), list | dict):
                return parsed
        return value

    def get_prep_value(self, value: Any) -> Any:
        if isinstance(value, list | dict):
            return json.dumps(value, ensure_ascii=False, separators=(",", ":"))
        return value

    def value_to_string(self, obj: models.Model) -> Any:
        return self.get_prep_value(self.value_from_object(obj))


class TagsField(JsonField):
    """A list of strings, which is `text[]` on PostgreSQL."""

    def get_db_prep_value(self, value: Any, connection: Any, prepared: bool = False) -> Any:  # noqa: ARG002
        is_array = connection.vendor == "postgresql"
        return self.to_python(value) if is_array else self.get_prep_value(value)
