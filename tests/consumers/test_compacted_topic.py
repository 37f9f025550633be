"""A KTable and a projection follow a compacted topic through kills, a lost slot and a re-anchor."""

import random
import re
import signal
from contextlib import closing
from itertools import count
from pathlib import Path

import pytest

from tests.compaction.cleaner import LAG
from tests.compaction.states import States
from tests.hostile.relays import Relay
from tests.integration.administration import Administrator
from tests.services.maven import ServerJars
from tests.services.processes import ProcessRunner, scratch_folder
from tests.waiting import wait_until

_KILLS = 20
_STATE = re.compile(r'^(\S+) = \{"n": (\d+)\}$', re.MULTILINE)


@pytest.mark.timeout(900)
def test_both_equal_the_fold_of_the_writes(tmp_path, database_url, kafka, app):
    states = States(tmp_path, database_url, kafka.bootstrap_servers, app)
    rng, numbers, folder = random.Random(0), count(1), scratch_folder("consumer")

    def write(events):
        for _ in range(events):
            state = None if rng.random() < 0.25 else next(numbers)
            states.change(**{f"key-{rng.randrange(100)}": [state]})

    def kill_a_busy_relay():
        enough = states.reader.log_length(states.topic, 1) + rng.randrange(5, 60)
        with Relay(states.bridge) as relay:
            while states.reader.log_length(states.topic, 1) < enough:
                relay.check_alive()
                write(5)
            write(rng.randrange(1, 4))
            relay.kill()

    def has_printed(line):
        assert table.running, table.log_tail()
        return line in (folder / "server.log").read_text().splitlines()

    states.start(rising=True)  # with random ids alone, the re-anchor would ask for a decision
    write(20)
    states.drain()
    for setting in (("delete.retention.ms", "20000"), (LAG, "0")):  # it cleans during the kills
        Administrator(states.servers).set_topic(states.topic, *setting)
    program = str(Path(__file__).with_name("LatestStates.java"))
    java = ["java", "-Djava.io.tmpdir=.", "-cp", f"{ServerJars('streams').folder()}/*", program]
    command = [*java, states.servers, states.topic]
    with closing(ProcessRunner(command, folder, signal.SIGTERM)) as table:
        table.start()
        wait_until(lambda: has_printed("running"), 300, "the KTable runs")
        for _ in range(_KILLS):
            kill_a_busy_relay()
        states.drain()
        assert states.projected() == states.fold
        states.compact()
        write(20)
        states.lose_slot()
        write(20)
        states.reanchor()
        states.change(end=[0])
        states.drain()
        wait_until(lambda: has_printed("complete"), 300, "the KTable has caught up")
        found = _STATE.findall((folder / "server.log").read_text())
    assert {key: int(n) for key, n in found} == states.projected() == states.fold
    report = states.bridge.verify()
    print({key: report[key] for key in ("rows", "records", "superseded", "result")})
    assert report["superseded"] > report["records"]
