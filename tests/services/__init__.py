"""Real servers for tests: started on demand, stopped with the run."""

from tests.services.kafka import KafkaBroker, KafkaFactory
from tests.services.mysql import MysqlFactory, MysqlServer
from tests.services.postgres import PostgresFactory, PostgresServer
from tests.services.resolver import (
    ServiceMissingError,
    describe_services,
    resolve_cassandra,
    resolve_kafka,
    resolve_mysql,
    resolve_postgres,
)

__all__ = [
    "KafkaBroker",
    "KafkaFactory",
    "MysqlFactory",
    "MysqlServer",
    "PostgresFactory",
    "PostgresServer",
    "ServiceMissingError",
    "describe_services",
    "resolve_cassandra",
    "resolve_kafka",
    "resolve_mysql",
    "resolve_postgres",
]
