"""The table of combinations in docs/sources/README.md, from the configurations that are accepted.

``python -m tests.docs.combinations`` writes it into the page.
"""

import re
from collections import defaultdict
from itertools import product
from pathlib import Path
from typing import get_args

from pydantic import ValidationError

from bridge.config import Journal
from bridge.config.backends.known import BACKENDS
from bridge.config.backends.sql import GENERIC, GENERIC_PREFIX

PAGE = Path(__file__).parents[2] / "docs" / "sources" / "README.md"
_GENERATED = re.compile(r"(?<=tests\.docs\.combinations -->\n).*?(?=<!-- end -->)", re.DOTALL)
_TITLES = {"generic": "other SQL", "s3": "S3"}
_LAYOUTS = get_args(Journal.model_fields["layout"].annotation)
# A table with every column that some combination requires.
_CUSTOM = {
    "persistence_id": "entity",
    "sequence_nr": "version",
    "payload": "body",
    "timestamp": "created_at",
    "id": "id",
    "tags": ["events"],
}


def _url(backend):
    if backend is GENERIC:
        return f"{GENERIC_PREFIX}sqlite:///journal.db"
    return backend.example_url.partition(",")[0]


def _is_accepted(**keys):
    if keys["layout"] == "custom":
        keys["columns"] = _CUSTOM
    try:
        Journal.model_validate({"source": "/shop/orders", **keys})
    except ValidationError:
        return False
    return True


def _rows(backend):
    """Yield a row for each set of layouts that an ordering reads, with its install modes."""
    for ordering in backend.orderings:
        accepted = defaultdict(list)
        for install, layout in product(("outbox", "columns", "none"), _LAYOUTS):
            if _is_accepted(url=_url(backend), ordering=ordering, install=install, layout=layout):
                accepted[install].append(f"`{layout}`")
        assert accepted, f"{backend.name} accepts nothing with {ordering}"
        title = _TITLES.get(backend.name, backend.title)
        for install, layouts in accepted.items():
            yield f"| {title} | `{ordering}` | `{install}` | {', '.join(layouts)} |"


def current_page():
    """Return the page with a newly generated table."""
    rows = [row for backend in [*BACKENDS, GENERIC] for row in _rows(backend)]
    table = "\n".join(["| database | `ordering` | `install` | `layout` |", "|---" * 4 + "|", *rows])
    text, count = _GENERATED.subn(f"\n{table}\n\n", PAGE.read_text(encoding="utf-8"))
    assert count == 1
    return text


if __name__ == "__main__":
    PAGE.write_text(current_page(), encoding="utf-8")
