"""Advise on a poller that takes its headers from two arrays, of names and of values."""

from itertools import permutations

from bridge.adopt.discover.tables import quoted_name
from bridge.adopt.learning.documents import parsed
from bridge.adopt.learning.evidence import Evidence
from bridge.adopt.learning.pairing import Pair

__all__ = ["header_array_remedy"]

_COLUMN = "headers_json"


def header_array_remedy(evidence: Evidence) -> str | None:
    """Return the statements that copy such arrays into a JSON object; None if there are none.

    Only PostgreSQL has arrays. A generated column would be missing from its log, and `json_object`
    would fail the application's INSERT if the arrays differ in length.
    """
    table = evidence.table
    arrays = [name for name, facts in table.columns.items() if facts.kind == "array"]
    for names, values in permutations(arrays, 2):
        if any(_are_headers(pair, names, values) for pair in evidence.pairs):
            break
    else:
        return None

    target = quoted_name(table.schema, table.name)
    function = quoted_name(table.schema, f"{_COLUMN}_of_{table.name}")
    entries = f"unnest(NEW.{quoted_name(names)}, NEW.{quoted_name(values)}) AS h(name, value)"
    statements = (
        f"ALTER TABLE {target} ADD {_COLUMN} jsonb",
        f"CREATE FUNCTION {function}() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN NEW.{_COLUMN} = "
        f"(SELECT jsonb_object_agg(h.name, h.value) FROM {entries} WHERE h.name IS NOT NULL); "
        "RETURN NEW; END$$",
        f"CREATE TRIGGER {_COLUMN} BEFORE INSERT OR UPDATE ON {target} FOR EACH ROW "
        f"EXECUTE FUNCTION {function}()",
        f"UPDATE {target} SET {_COLUMN} = NULL",
    )
    return (
        f"The poller takes headers from the arrays {names} and {values}, and bridge from a JSON "
        f"object. Run `{'; '.join(statements)}`, and then `bridge discover` again."
    )


def _are_headers(pair: Pair, names: str, values: str) -> bool:
    """Return whether the record has the first entry of these arrays as a header."""
    match parsed(pair.row[names]), parsed(pair.row[values]):
        case [str(name), *_], [str(value), *_]:
            return pair.record.headers.get(name) == value.encode(errors="replace")
    return False
