"""In an application, the library logs through `logging` and configures nothing."""

import logging
import subprocess
import sys
from pathlib import Path

import pytest

import bridge
from bridge.logs import get_logger
from bridge.logs.messages import MESSAGES

APPLICATION = """
import logging, structlog

def state():
    loggers = [logging.root, *logging.root.manager.loggerDict.values()]
    ours = [one for one in loggers if getattr(one, "name", "").startswith(
        ("root", "bridge", "cassandra", "pymysqlreplication"))]
    changed = {one.name: (one.level, one.handlers[:]) for one in ours if one.level or any(
        type(handler) is not logging.NullHandler for handler in one.handlers)}
    return changed, structlog.get_config()

logging.basicConfig(filename="app.log", format="%(levelname)s %(name)s %(message)s")
structlog.configure(processors=[lambda *_: 1 / 0])
before = state()

import bridge.journals.mysql.binlog.stream.connection, bridge.testing, bridge.writer.s3
from bridge.projections import Projection
from bridge.logs import get_logger

get_logger("bridge.projection").info("started")
get_logger("bridge.projection").warning("dead_lettered", offset=7)
assert state() == before
"""


def test_the_applications_setup_applies_and_stays(tmp_path):
    root = Path(bridge.__file__).parents[1]
    program = f"import sys; sys.path.insert(0, {str(root)!r})\n{APPLICATION}"
    done = subprocess.run(
        [sys.executable, "-c", program], cwd=tmp_path, capture_output=True, text=True, check=False
    )
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")
    assert (tmp_path / "app.log").read_text() == (
        f"WARNING bridge.projection dead_lettered: {MESSAGES['dead_lettered']} offset=7\n"
    )


def test_a_record_has_its_fields_and_its_origin_but_no_secret(caplog: pytest.LogCaptureFixture):
    log = get_logger("bridge.projection").bind(projection="totals")
    log.warning("50%", name="taken", url="pg://u:s3cr3t@h", password="s3cr3t", exc_info=KeyError())
    (record,) = caplog.records
    assert record.getMessage() == (
        "50% projection='totals' name='taken' url='pg://u:***@h' password='***'"
    )
    assert (record.event, record.projection, record.url) == ("50%", "totals", "pg://u:***@h")
    assert (record.name, record.levelno) == ("bridge.projection", logging.WARNING)
    assert (record.pathname, record.exc_info[0]) == (__file__, KeyError)
    assert "s3cr3t" not in repr(vars(record))


def test_only_the_commands_output_uses_structlog():
    package = Path(bridge.__file__).parent
    users = [path for path in package.rglob("*.py") if "import structlog" in path.read_text()]
    assert users == [package / "logs" / "output.py"]
