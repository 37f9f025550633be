"""One projection for each way in which handlers use shared rows, and a worker that runs them all.

``python -m tests.hostile.handler_styles CONFIG [URL]`` uses Django's default database if it gets no
URL. A style yields statements, and gets the first value of each result.
"""

import asyncio
import logging
import os
import sys
from contextlib import AsyncExitStack, suppress
from functools import partial
from pathlib import Path

import django

from bridge.config import load_config
from bridge.projections import Projection, SqlStore

TABLES = (
    "CREATE TABLE totals (name varchar(20) PRIMARY KEY, n bigint)",
    "INSERT INTO totals VALUES ('write-back', 0), ('lock', 0), ('increment', 0), ('wait', 0), "
    "('prices', 0)",
    "CREATE TABLE invoices (number integer)",
    "CREATE TABLE balances (amount bigint, balance bigint)",
    "CREATE TABLE copies (id varchar(20) PRIMARY KEY, amount bigint)",
    "CREATE TABLE prices (id integer PRIMARY KEY, factor integer, views integer)",
    "INSERT INTO prices VALUES (1, 2, 0), (2, 3, 0)",
)
_WAIT_FOR_THE_COPY = object()
_WAIT_S = 50


def _add(name, amount):
    return f"UPDATE totals SET n = n + {amount:d} WHERE name = '{name}'"


def _write_back(_, amount):
    total = yield "SELECT n FROM totals WHERE name = 'write-back'"
    yield f"UPDATE totals SET n = {total + amount} WHERE name = 'write-back'"


def _lock_then_read(_, __):
    yield "SELECT n FROM totals WHERE name = 'lock' FOR UPDATE"
    count = yield "SELECT count(*) FROM invoices"
    yield f"INSERT INTO invoices VALUES ({count + 1})"


def _increment(_, amount):
    yield _add("increment", amount)


def _sum_over_rows(_, amount):
    total = yield "SELECT COALESCE(SUM(amount), 0) FROM balances"
    yield f"INSERT INTO balances VALUES ({amount}, {total + amount})"


def _copy(id_, amount):
    yield f"INSERT INTO copies VALUES ('{id_}', {amount})"


def _read_after_waiting(id_, _):
    yield _WAIT_FOR_THE_COPY
    yield _add("wait", (yield f"SELECT amount FROM copies WHERE id = '{id_}'"))


def _read_of_the_applications_table(_, amount):
    one = yield "SELECT factor FROM prices WHERE id = 1"
    other = yield "SELECT factor FROM prices WHERE id = 2"
    yield _add("prices", amount * one * other)


STYLES = {
    "copy": _copy,
    "write-back": _write_back,
    "lock-then-read": _lock_then_read,
    "increment": _increment,
    "sum": _sum_over_rows,
    "wait": _read_after_waiting,
    "prices": _read_of_the_applications_table,
}
_projections = {}


def _steps(style, event):
    return style(f"{event.persistence_id}/{event.sequence_nr}", event.json()["amount"])


async def _with_sqlalchemy(style, event, tx):
    steps, value = _steps(style, event), None
    with suppress(StopIteration):
        while True:
            if (step := steps.send(value)) is _WAIT_FOR_THE_COPY:
                await _projections["copy"].wait_for(
                    event.persistence_id, event.sequence_nr, _WAIT_S
                )
            else:
                result = await tx.exec_driver_sql(step)
                value = result.scalar() if result.returns_rows else None


def _with_django(style, event, tx):
    steps, value = _steps(style, event), None
    with suppress(StopIteration), tx.cursor() as cursor:
        while True:
            if (step := steps.send(value)) is _WAIT_FOR_THE_COPY:
                _projections["copy"].wait_for_sync(event.persistence_id, event.sequence_nr, _WAIT_S)
            else:
                cursor.execute(step)
                value = cursor.fetchone()[0] if cursor.description else None


async def _run(config):
    async with AsyncExitStack() as stack:
        for projection in _projections.values():
            await stack.enter_async_context(projection.running(config))
        await asyncio.Event().wait()


def main(config, url=None):
    if url is None:
        django.setup()
        from bridge.django import DjangoStore  # noqa: PLC0415 - it needs Django's settings

        new_store, handler = DjangoStore, _with_django
    else:
        new_store, handler = partial(SqlStore, url), _with_sqlalchemy
    logging.basicConfig(format="%(process)d %(message)s")
    logging.getLogger("bridge").setLevel(logging.INFO)
    for name, style in STYLES.items():
        function = partial(handler, style)
        _projections[name] = Projection(
            name, ["orders"], function, new_store(), attempts=1, on_error="stop"
        )
    asyncio.run(_run(load_config(Path(config), os.environ)))


if __name__ == "__main__":
    main(*sys.argv[1:])
