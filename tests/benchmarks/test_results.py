"""The benchmark's arithmetic, verdicts and chart."""

from functools import partial
from xml.etree import ElementTree

import pytest

from benchmarks.harness.backlog import Drain, Sample, drain_of
from benchmarks.harness.chart import draw_chart
from benchmarks.harness.latency import Latency
from benchmarks.harness.outbox import (
    PlainOutbox,
    Workload,
    create_table,
    fill,
    open_cursor,
    row_number,
)
from benchmarks.harness.parts import PARTS, chosen_parts
from benchmarks.harness.report import Comparison, figures_table, ratios_table
from benchmarks.harness.rounds import alternate
from benchmarks.writers import _writers

_RESULTS = [
    Comparison(
        "PostgreSQL",
        1,
        {
            "Debezium": {"rows_per_s": [50_000], "cpu_us": [20], "peak_mb": [1_000]},
            "snapshot": {"rows_per_s": [100_000], "cpu_us": [8], "peak_mb": [100]},
            "wal": {"rows_per_s": [55_000], "cpu_us": [12], "peak_mb": [126]},
        },
    ),
    Comparison(
        "PostgreSQL",
        3,
        {"Debezium": {"p99_ms": [40, 20, 50]}, "snapshot": {"p99_ms": [30, 30, 20]}},
    ),
]


def test_rows_have_200_bytes_and_consecutive_sequence_numbers(tmp_path) -> None:
    url = f"sqlite:///{tmp_path}/outbox.db"
    create_table(url)
    fill(url, Workload(entities=1_000), range(2_500))
    with open_cursor(url) as cursor:
        query = "SELECT sequence_nr, payload FROM events WHERE persistence_id = 'order-7'"
        rows = cursor.execute(query).fetchall()
    found = [(number, len(payload), row_number(payload.encode())) for number, payload in rows]
    assert found == [(1, 200, 7), (2, 200, 1_007), (3, 200, 2_007)]


def test_each_row_of_the_plain_table_has_a_new_key(tmp_path) -> None:
    url, workload = f"sqlite:///{tmp_path}/outbox.db", PlainOutbox()
    workload.prepare(url)
    workload.write_backlog(url, range(25_000))
    with open_cursor(url) as cursor:
        counts = cursor.execute("SELECT count(*), count(DISTINCT aggregateid) FROM outbox")
        assert counts.fetchone() == (25_000, 25_000)


def test_a_part_is_chosen_for_all_its_databases_or_for_one() -> None:
    wanted = ["drain", "single:MySQL", "quiet"]
    assert chosen_parts("PostgreSQL", wanted, []) == {"drain", "quiet"}
    assert chosen_parts("MariaDB", wanted, ["quiet:MariaDB"]) == {"drain"}
    assert chosen_parts("MySQL", wanted, []) == chosen_parts("MySQL", PARTS, []) == {"single"}


def test_a_drain_leaves_out_the_start_and_the_transaction_markers() -> None:
    records = [[0, 3, 4, 6, 7, 8], [1, 3]]
    samples = [
        Sample(0.0, 0.0, [2, 0]),
        Sample(5.0, 4.0, [3, 1]),  # only markers
        Sample(10.0, 9.0, [6, 3]),
        Sample(12.0, 10.0, [10, 5]),
        Sample(13.0, 11.0, [11, 5]),  # only a marker
    ]
    assert drain_of(samples, records, 100) == Drain(rows_per_s=2, cpu_us=250_000, peak_mb=100)


def test_a_drain_between_two_samples_is_refused() -> None:
    with pytest.raises(RuntimeError, match="use more rows"):
        drain_of([Sample(0.0, 0.0, [0]), Sample(1.0, 1.0, [3])], [[0, 1]], 100)


def test_sides_alternate_and_each_figure_has_its_own_median() -> None:
    order: list[str] = []

    def measure(side: str) -> Latency:
        order.append(side)
        return [Latency(1, 20), Latency(2, 90), Latency(9, 10)][order.count(side) - 1]

    results = alternate({side: partial(measure, side) for side in "ab"}, rounds=3)
    assert "".join(order) == "abbaab"
    assert results == {"a": Latency(2, 20), "b": Latency(2, 20)}


def test_ratios_compare_each_side_with_debezium() -> None:
    assert ratios_table(_RESULTS).splitlines()[2:] == [
        "| PostgreSQL | bridge, `snapshot` | 2.00 (2.00 to 2.00) | 0.40 (0.40 to 0.40) | "
        "0.10 (0.10 to 0.10) | | |",
        "| PostgreSQL | bridge, `wal` | 1.10 (1.10 to 1.10) | 0.60 (0.60 to 0.60) | "
        "0.13 (0.13 to 0.13) | | |",
        "| PostgreSQL, 3 brokers | bridge, `snapshot` | | | | | 0.75 (0.40 to 1.50) |",
    ]


def test_there_is_no_ratio_to_a_cost_of_zero() -> None:
    rounds = {"Debezium": {"idle_database": [0.0, 0.1]}, "binlog": {"idle_database": [0.4, 0.4]}}
    found = ratios_table([Comparison("MariaDB", 1, rounds)], ["idle_database"])
    assert found.endswith("| MariaDB | bridge, `binlog` | |")


def test_an_install_with_default_keys_is_not_measured_as_none() -> None:
    with _writers("SQLite", {"trigger": {}}, Workload()) as writers:
        query = "SELECT count(*) > 0 FROM sqlite_master WHERE type = 'trigger'"
        found = {name: one._cursor.execute(query).fetchone() for name, one in writers.items()}
    assert found == {"none": (0,), "trigger": (1,)}


def test_figures_need_no_debezium() -> None:
    alone = Comparison("MariaDB", 1, {"gaps": {"rows_per_s": [61_234], "p99_ms": [9]}})
    assert figures_table([alone]).endswith("| MariaDB | bridge, `gaps` | 61,200 | | | | 9.0 ms |")


def test_bars_are_proportional_to_their_values() -> None:
    chart = ElementTree.fromstring(draw_chart(_RESULTS))
    bars = [(r.get("class"), r.get("width")) for r in chart.iterfind("{*}rect[@x]")]
    assert bars[:3] == [("debezium", "50"), ("bridge", "100"), ("bridge", "55")]
    assert len(bars) == 9
