"""One node of Cassandra, from its jars and the local Java."""

import signal
from pathlib import Path

from tests.services.conda import CondaPackage
from tests.services.maven import ServerJars
from tests.services.processes import ProcessRunner, scratch_folder

__all__ = ["MAX_TOMBSTONES", "cassandra_node"]

MAX_TOMBSTONES = 500
"""A read that scans more tombstones fails; the default 100,000 take long to create."""

_HEAP = ("-Xms256m", "-Xmx512m", "-Xss512k", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")
_EXPORTED = (
    "java.base/jdk.internal.misc",
    "java.base/jdk.internal.ref",
    "java.base/sun.nio.ch",
    "java.management.rmi/com.sun.jmx.remote.internal.rmi",
    "java.rmi/sun.rmi.registry",
    "java.rmi/sun.rmi.server",
    "java.sql/java.sql",
)
_OPENED = (
    "java.base/java.io",
    "java.base/java.lang",
    "java.base/java.lang.module",
    "java.base/java.lang.reflect",
    "java.base/java.net",
    "java.base/java.nio",
    "java.base/java.util",
    "java.base/java.util.concurrent",
    "java.base/java.util.concurrent.atomic",
    "java.base/jdk.internal.loader",
    "java.base/jdk.internal.math",
    "java.base/jdk.internal.module",
    "java.base/jdk.internal.ref",
    "java.base/jdk.internal.reflect",
    "java.base/jdk.internal.util.jar",
    "java.base/sun.nio.ch",
    "jdk.management/com.sun.management.internal",
)
"""JDK packages whose internals Cassandra accesses."""

_JAVA = CondaPackage("openjdk", "17")
"""The newest on which Cassandra 5.0 starts: it installs a security manager."""

_SETTINGS = """\
cluster_name: bridge-test
num_tokens: 1
initial_token: {token}
auto_bootstrap: false
partitioner: org.apache.cassandra.dht.Murmur3Partitioner
seed_provider:
  - class_name: org.apache.cassandra.locator.SimpleSeedProvider
    parameters: [{{seeds: "127.0.0.1:{storage}"}}]
listen_address: 127.0.0.{number}
rpc_address: 127.0.0.{number}
storage_port: {storage}
native_transport_port: {client}
endpoint_snitch: SimpleSnitch
commitlog_sync: {sync}
commitlog_segment_size: 32MiB
data_file_directories: [{folder}/data]
commitlog_directory: {folder}/commitlog
saved_caches_directory: {folder}/saved_caches
hints_directory: {folder}/hints
cdc_raw_directory: {folder}/cdc_raw
memtable_heap_space: 64MiB
memtable_offheap_space: 64MiB
file_cache_enabled: false
networking_cache_size: 16MiB
key_cache_size: 4MiB
counter_cache_size: 2MiB
concurrent_compactors: 1
auto_snapshot: false
tombstone_failure_threshold: {tombstones}
write_request_timeout: 10s
read_request_timeout: 10s
cas_contention_timeout: 10s
"""

_LOGBACK = """\
<configuration>
  <appender name="C" class="ch.qos.logback.core.ConsoleAppender">
    <encoder><pattern>%d %-5level %logger{20} %msg%n</pattern></encoder>
  </appender>
  <root level="WARN"><appender-ref ref="C"/></root>
</configuration>
"""


def cassandra_node(
    number: int, nodes: int, client: int, storage: int, *, durable: bool, more: str = ""
) -> ProcessRunner:
    """Node `number` (from 1) of a cluster, at 127.0.0.`number`; not started.

    Args:
        client, storage: ports, the same for all nodes.
        durable: acknowledged writes survive a kill. Otherwise tables are created much faster.
        more: further lines of cassandra.yaml.
    """
    jars, folder = ServerJars("cassandra").folder(), scratch_folder("cassandra")
    settings = _SETTINGS.format(
        folder=folder,
        number=number,
        token=2**64 // nodes * (number - 1) - 2**63 + 1,
        client=client,
        storage=storage,
        sync="batch" if durable else "periodic\ncommitlog_sync_period: 10s",
        tombstones=MAX_TOMBSTONES,
    )
    (folder / "cassandra.yaml").write_text(settings + more)
    (folder / "logback.xml").write_text(_LOGBACK)
    return ProcessRunner(_command(jars, folder, durable=durable), folder, signal.SIGTERM)


def _command(jars: Path, folder: Path, *, durable: bool) -> list[str]:
    properties = {
        "cassandra.config": f"file://{folder}/cassandra.yaml",
        "cassandra.storagedir": str(folder),
        "cassandra.logdir": str(folder),
        "cassandra-foreground": "yes",
        "cassandra.ring_delay_ms": "5000" if durable else "100",
        "cassandra.test.flush_local_schema_changes": str(durable).lower(),
        "cassandra.unsafesystem": str(not durable).lower(),
        "cassandra.skip_wait_for_gossip_to_settle": "0",
        "cassandra.superuser_setup_delay_ms": "0",
        "io.netty.tryReflectionSetAccessible": "true",
        "java.net.preferIPv4Stack": "true",
        "jdk.attach.allowAttachSelf": "true",
        "logback.configurationFile": f"{folder}/logback.xml",
    }
    (agent,) = jars.glob("jamm-*.jar")
    return [
        str(_JAVA.program("java")),
        *_HEAP,
        "-XX:MaxDirectMemorySize=128m",
        f"-javaagent:{agent}",
        *(f"--add-exports={package}=ALL-UNNAMED" for package in _EXPORTED),
        *(f"--add-opens={package}=ALL-UNNAMED" for package in _OPENED),
        *(f"-D{key}={value}" for key, value in properties.items()),
        "-cp",
        f"{folder}:{jars}/*",
        "org.apache.cassandra.service.CassandraDaemon",
    ]
