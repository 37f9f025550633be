"""The containers' options, checked without an engine against what their entrypoints do."""

import os
import subprocess

import pytest

from tests.services.containers import kafka_variables, postgres_options
from tests.services.kafka import NodePorts, kafka_properties
from tests.services.mysql import READABLE_LOG
from tests.services.mysql_local import find_mariadb, mariadb_settings
from tests.services.postgres import find_postgres_binaries
from tests.services.processes import prepare, scratch_folder


@pytest.mark.servers
def test_postgres_has_a_socket_for_the_first_start_which_has_no_tcp():
    binaries, user = find_postgres_binaries(), "postgres" if os.geteuid() == 0 else None
    folder = scratch_folder("postgres", owner=user)
    data = str(folder / "data")
    prepare([str(binaries / "initdb"), "-D", data, "--no-sync"], folder, user)
    # The image's default directory comes first, and the entrypoint's own options last.
    options = [f"-k{folder}", *postgres_options(1), "-c", "listen_addresses=''", "-p", "5432"]
    control = [str(binaries / "pg_ctl"), "-D", data, "-l", str(folder / "log"), "-w"]
    prepare([*control, "-o", " ".join(options), "start"], folder, user)
    try:
        assert (folder / ".s.PGSQL.5432").is_socket()
    finally:
        prepare([*control, "-m", "immediate", "stop"], folder, user)


@pytest.mark.servers
def test_mariadb_passes_the_entrypoints_check_of_its_options(tmp_path):
    options = ["--no-defaults", f"--datadir={tmp_path}", *mariadb_settings(1, READABLE_LOG)]
    command = [find_mariadb(), *options, "--verbose", "--help"]
    checked = subprocess.run(command, capture_output=True, text=True, check=False)
    assert checked.returncode == 0, checked.stderr


def test_the_image_of_kafka_turns_the_variables_back_into_the_properties():
    ports = NodePorts()
    properties = kafka_properties(1, [ports], {"listener.name.sasl_ssl.scram-sha-256.x": "y"})
    ports.release()

    def property_of(variable):
        dotted = variable.removeprefix("KAFKA_").lower().replace("_", ".")
        return dotted.replace("...", "-").replace("..", "_")

    variables = kafka_variables(properties)
    assert {property_of(name): value for name, value in variables.items()} == properties
