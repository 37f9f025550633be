"""A soak run on real servers: ``python -m tests.soak --minutes 30`` (or ``make soak``)."""

import argparse
import random
import tempfile
import time
from functools import partial
from pathlib import Path

from tests.hostile.cleaned import CLEANED_BINLOG, CLEANED_WAL, marking, shaped
from tests.hostile.mysql import MYSQL_BRIDGE, MYSQL_BRIDGE_BINLOG
from tests.hostile.targets import BRIDGE, BRIDGE_WAL
from tests.integration.proxy import Proxy
from tests.services import resolve_kafka, resolve_mysql, resolve_postgres
from tests.services.mysql import READABLE_LOG
from tests.soak.outages import outages_of_broker, outages_of_database, outages_of_proxy
from tests.soak.running import Soak


def main() -> None:
    """Run six journals on PostgreSQL and MariaDB; every kind of outage occurs at least once."""
    parser = argparse.ArgumentParser(prog="python -m tests.soak", description=__doc__)
    parser.add_argument("--minutes", type=float, default=30.0)
    parser.add_argument("--longest", type=float, default=10.0, help="seconds that an outage lasts")
    parser.add_argument("--seed", type=int, default=random.randrange(2**32))
    parser.add_argument("--chart", type=Path, default=Path("build/soak.svg"))
    arguments = parser.parse_args()
    say, folder = partial(print, flush=True), Path(tempfile.mkdtemp(prefix="bridge-soak-"))
    say(f"seed {arguments.seed}; logs in {folder}; chart in {arguments.chart}")
    with (
        resolve_postgres(disposable=True).start() as postgres,
        resolve_mysql("mariadb", disposable=True).start(READABLE_LOG) as mariadb,
        resolve_kafka(disposable=True).start(1) as broker,
        Proxy(broker.bootstrap_servers) as proxy,
    ):
        outages = {
            **outages_of_database("PostgreSQL", postgres),
            **outages_of_database("MariaDB", mariadb),
            **outages_of_broker(broker),
            **outages_of_proxy(proxy),
        }
        soak = Soak(
            folder,
            [
                (BRIDGE, postgres.create_database()),
                (BRIDGE_WAL, postgres.create_database()),
                (marking(CLEANED_WAL), postgres.create_database()),
                (shaped(CLEANED_BINLOG).on("mariadb"), mariadb.create_database()),
                (MYSQL_BRIDGE.on("mariadb"), mariadb.create_database()),
                (MYSQL_BRIDGE_BINLOG.on("mariadb"), mariadb.create_database()),
            ],
            broker.bootstrap_servers,
            proxy.address,
            outages,
            arguments.longest,
            arguments.chart,
            arguments.seed,
            say=say,
        )
        end_s = time.monotonic() + arguments.minutes * 60
        soak.run(lambda count: count >= len(outages) and time.monotonic() >= end_s)
    say("memory, threads, descriptors and connections stayed level")


if __name__ == "__main__":
    main()
