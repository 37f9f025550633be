"""mypy reports exactly the wrong handlers of a program."""

import dataclasses
import inspect
import re
import subprocess
import sys
from pathlib import Path

import pytest

from bridge.projections import Projection, projection

PROGRAM = """
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import Literal, TypedDict

import psycopg
from django.db import connection
from sqlalchemy import Engine
from sqlalchemy.ext.asyncio import AsyncSession

from bridge import writer
from bridge.projections import Dispatcher, Event, MemoryStore, Projection, SqlStore

class Placed(TypedDict):
    total: int

async def two(event: Event, tx: AsyncSession) -> None: ...
def one(event: Event) -> int: return 1
def either(event: Event, tx: object = None) -> None: ...
def three(event: Event, tx: object, rate: int) -> None: ...
def swapped(tx: AsyncSession, event: Event) -> None: ...
def other_event(event: writer.Event, tx: object) -> None: ...
def many(events: list[Event], tx: object) -> None: ...
async def many_alone(events: Sequence[Event]) -> None: ...
async def clear(tx: AsyncSession) -> None: ...
def report(error: Exception, event: Event | None) -> None: ...
def report_any(error: BaseException, event: Event | None) -> None: ...
def report_event(error: Exception, event: Event) -> None: ...

dispatcher = Dispatcher()

@dispatcher.on
def placed(payload: Placed) -> None: ...

s, t = SqlStore("sqlite://"), ["t"]
Projection("p", t, two, s, on_reset=clear, on_failure=report)
Projection("p", t, lambda event, tx: event.type, MemoryStore(), "exactly_once", "now", 1, 2)
Projection("p", t, partial(three, rate=2), s, on_failure=report_any, timeout_s=None)
Projection("p", t, dispatcher, s, on_error="dead_letter")
Projection("p", t, dispatcher, s, delivery="at_least_once", concurrency=2)
Projection("p", t, one, s, "at_least_once", on_reset=clear)
Projection("p", t, store=s, batch_handler=many)
replace(Projection("p", t, store=s, batch_handler=many_alone, delivery="at_least_once"), name="q")

def configured(delivery: Literal["exactly_once", "at_least_once"]) -> Projection:
    return Projection("p", t, either, s, delivery=delivery)

Projection("p", t, one, s)  # wrong
Projection("p", t, three, s)  # wrong
Projection("p", t, swapped, s)  # wrong
Projection("p", t, other_event, s)  # wrong
Projection("p", t, many, s)  # wrong
Projection("p", t, lambda event, tx: event.kind, s)  # wrong
Projection("p", t, two, s, "at_least_once")  # wrong
Projection("p", t, two, s, delivery="at_least_once")  # wrong
Projection("p", t, store=s, batch_handler=two)  # wrong
Projection("p", t, store=s, batch_handler=dispatcher)  # wrong
Projection("p", t, store=s, batch_handler=many_alone)  # wrong
Projection("p", t, store=s, batch_handler=many, delivery="at_least_once")  # wrong
Projection("p", t, two, s, on_reset=two)  # wrong
Projection("p", t, two, s, on_failure=clear)  # wrong
Projection("p", t, two, s, on_failure=report_event)  # wrong
Projection("p", t, two, s, atempts=1)  # wrong

events = [writer.Event(type="Placed", payload=Placed(total=1))]
writer.Event(type="Placed", payload=[1])  # wrong

async def write(plain: psycopg.Connection, other: psycopg.AsyncConnection, engine: Engine) -> None:
    writer.append(connection, "a", events, expected_sequence_nr=0)
    writer.append(plain, "a", events, expected_sequence_nr=0)
    await writer.append_async(other, "a", events, expected_sequence_nr=0)
    writer.append(other, "a", events, expected_sequence_nr=0)  # wrong
    writer.append(engine, "a", events, expected_sequence_nr=0)  # wrong
    await writer.append_async(plain, "a", events, expected_sequence_nr=0)  # wrong
"""


@pytest.mark.slow
def test_mypy_reports_the_wrong_lines_and_no_others(tmp_path):
    program = tmp_path / "program.py"
    program.write_text(PROGRAM)
    command = [sys.executable, "-m", "mypy", "--follow-imports=silent", "--strict", str(program)]
    command += ["--config-file=", f"--cache-dir={tmp_path / 'cache'}"]
    root = Path(__file__).parents[2]
    done = subprocess.run(command, cwd=root, capture_output=True, text=True, check=False)
    reported = {int(line) for line in re.findall(r"program\.py:(\d+): error", done.stdout)}
    wrong = {n for n, line in enumerate(PROGRAM.splitlines(), 1) if line.endswith("# wrong")}
    assert reported == wrong, done.stdout + done.stderr


def test_each_overload_has_every_field():
    source = inspect.getsource(Projection)
    overloads = re.findall(r"@overload\n(.*?)\) -> None", source, re.DOTALL)
    fields = [field.name for field in dataclasses.fields(Projection)]
    named = [re.findall(r"^ +(\w+): ", one, re.MULTILINE) for one in overloads]
    assert [[*one, *projection._Options.__annotations__] for one in named] == [fields] * 3
