"""The chart and the image on a real Kubernetes."""

import copy
import http.client
import json
import re
import sys
from pathlib import Path
from urllib.parse import urlsplit

import psycopg
import pytest
from psycopg import sql

from tests.chart.values_schema import CHART
from tests.cluster.load import audit, consume, writing
from tests.cluster.namespace import CommandError
from tests.docs.pages import code_blocks
from tests.integration.outbox_stage import OutboxStage
from tests.integration.standby import copy_by_dump
from tests.waiting import wait_until

pytestmark = pytest.mark.timeout(900)

DEPLOY = "docs/operations/deploy.md"
PASSWORD = "p@ss:w/rd#%"
RELAYS = "deployment/shop-journal-bridge-relay-orders"
WAIT = ("--wait", "--timeout=180s")
SIDECAR_IMAGE = "localhost/sandbox:test"
SIDECAR = ["sh", "-c", "trap exit TERM; sleep infinity & wait"]
CLEAN = {"lost": 0, "duplicated": 0, "out of order": 0, "unknown": 0}


def execute(url, statement):
    with psycopg.connect(url, autocommit=True) as connection:
        cursor = connection.execute(statement)
        return cursor.fetchall() if cursor.description else None


def set_password(url, role, password):
    execute(url, sql.SQL("ALTER ROLE {} PASSWORD {}").format(sql.Identifier(role), password))


def get(pod, path):
    """Return status and body from a pod's service port; (None, "") if it is closed."""
    if "podIP" not in pod["status"]:
        return None, ""
    connection = http.client.HTTPConnection(pod["status"]["podIP"], 8080, timeout=10)
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read().decode()
    except OSError:
        return None, ""
    finally:
        connection.close()


def leaders(namespace):
    pods = namespace.pods("relay").items()
    pattern = re.compile(r"^bridge_leader\{.*\} 1", re.MULTILINE)
    return [name for name, pod in pods if pattern.search(get(pod, "/metrics")[1])]


def ready(pod):
    return any(one["ready"] for one in pod["status"].get("containerStatuses", []))


def restarts(pods):
    return sum(one["restartCount"] for pod in pods for one in pod["status"]["containerStatuses"])


def settled(namespace, component, count):
    """Wait until exactly `count` pods are left, all ready, and return them by name."""

    def found():
        pods = namespace.pods(component)
        return len(pods) == count and all(map(ready, pods.values())) and pods

    return wait_until(found, 120, f"{count} ready {component} pods")


def uninstall(namespace):
    namespace.helm("uninstall", "--wait")
    require_no_objects(namespace)


def require_no_objects(namespace):
    kinds = "deployments,jobs,configmaps,serviceaccounts,poddisruptionbudgets,networkpolicies"
    assert namespace.kubectl("get", kinds, "-l", "app.kubernetes.io/instance", "-o", "name") == ""
    wait_until(
        lambda: not namespace.pods("relay") and not namespace.pods("projection"), 90, "pods end"
    )


@pytest.fixture
def pod_database(node_ip, postgres, database_url):
    """The part of the database's URL after the @, as pods reach it."""
    return f"{node_ip}:{postgres.port}{urlsplit(database_url).path}"


@pytest.fixture
def values(app, namespace, database_url, pod_database, pod_brokers):
    """Values for an owner that runs init, a relay with the privileges it grants, a projection."""
    execute(database_url, "CREATE ROLE relay LOGIN")
    set_password(database_url, "relay", PASSWORD)
    set_password(database_url, "postgres", "owner")
    execute(database_url, "CREATE TABLE applied (id serial, entity text, sequence_nr bigint)")
    owner = f"postgres:owner@{pod_database}"
    namespace.create_secret("owner", url=f"postgres://{owner}\n")
    namespace.create_secret("relay", DB_PASSWORD=f"{PASSWORD}\n")
    namespace.create_secret("kafka", id="from-a-secret\n")
    namespace.create_secret("read-model", READ_MODEL_URL=f"postgresql+psycopg://{owner}")
    url = f"postgres://relay:${{DB_PASSWORD}}@{pod_database}"
    return {
        "config": {
            "app": app,
            "kafka": {
                "bootstrap_servers": [pod_brokers],
                "property_files": {"client.id": "/etc/bridge/secrets/kafka/id"},
            },
            "journals": {"orders": {"url": url, "layout": "bridge"}},
        },
        "secretMounts": ["kafka"],
        "journals": {"orders": {"envFrom": [{"secretRef": {"name": "relay"}}]}},
        "sidecars": [{"name": "proxy", "image": SIDECAR_IMAGE, "command": SIDECAR}],
        "tmpSizeLimit": "64Mi",
        # Not the image's own uid.
        "podSecurityContext": {"runAsUser": 12345, "runAsGroup": 23456, "fsGroup": 34567},
        "networkPolicy": {"enabled": True},
        "init": {
            "enabled": True,
            "secretMounts": ["owner"],
            "journals": {
                "orders": {"urlFile": "/etc/bridge/secrets/owner/url", "relayRole": "relay"}
            },
        },
        "projections": {
            "applied": {
                "target": "shop:applied",
                "image": {"repository": "localhost/shop-projection", "tag": "test"},
                "envFrom": [{"secretRef": {"name": "read-model"}}],
            }
        },
    }


def test_events_arrive_once_and_in_order_through_the_life_of_a_release(
    app, namespace, values, database_url, kafka, capsys
):
    def applied():
        return execute(database_url, "SELECT entity, sequence_nr FROM applied ORDER BY id")

    def rows_flow(step):
        """Wait until events that are written from now on have reached the read model."""
        wanted = len(written) + 200
        wait_until(lambda: len(applied()) >= wanted, 120, f"rows flow after: {step}")

    def refused(changed, cause, old_pods):
        """Upgrade to values that no relay accepts, and roll back."""
        with pytest.raises(CommandError, match="UPGRADE FAILED"):
            namespace.deploy(changed, "--wait", "--timeout=30s")
        (new,) = namespace.pods("relay").keys() - old_pods.keys()
        wait_until(
            lambda: cause in get(namespace.pods("relay")[new], "/readyz")[1],
            60,
            f"the new pod names the cause: {cause}",
        )
        wanted = len(written) + 200
        wait_until(
            lambda: len(consume(kafka.bootstrap_servers, f"{app}.orders")) >= wanted,
            120,
            "the old pods keep publishing",
        )
        assert all(ready(namespace.pods("relay")[name]) for name in old_pods)
        namespace.helm("rollback", *WAIT)
        remaining = settled(namespace, "relay", 2)
        assert remaining.keys() == old_pods.keys()
        assert restarts([*remaining.values(), *namespace.pods("projection").values()]) == 0
        rows_flow(f"rollback after: {cause}")

    namespace.deploy(values, *WAIT)
    with writing(database_url) as written:
        rows_flow("install")
        assert "Succeeded" in namespace.helm("test", "--logs")

        (leader,) = leaders(namespace)
        namespace.kubectl("delete", "pod", leader)
        rows_flow("the leader is deleted")
        settled(namespace, "relay", 2)
        (leader,) = leaders(namespace)
        namespace.kubectl("delete", "pod", leader, "--grace-period=0", "--force")
        namespace.kubectl("delete", "pod", *namespace.pods("projection"))
        rows_flow("the next leader is deleted by force, and the projection")

        before = settled(namespace, "relay", 2)
        values["config"]["relay"] = {"batch_max_records": 1000}
        namespace.deploy(values, *WAIT)
        upgraded = settled(namespace, "relay", 2)
        assert not before.keys() & upgraded.keys()
        rows_flow("upgrade")

        # The pods start, but never become ready. Without the hook, which would fail first.
        broken = copy.deepcopy(values)
        broken["init"]["enabled"] = False
        broken["relay"] = {"env": [{"name": "DB_PASSWORD", "value": "wrong"}]}
        refused(broken, "password", upgraded)

        rerouted = values | {"config": values["config"] | {"topics": {"name": "{app}.v2.{tag}"}}}
        refused(rerouted, "accept-routing", upgraded)

    wait_until(lambda: len(applied()) >= len(written), 120, "the last events are applied")
    uninstall(namespace)
    in_kafka = audit(written, consume(kafka.bootstrap_servers, f"{app}.orders"))
    in_read_model = audit(written, applied())
    with capsys.disabled():
        print(f"\n{len(written)} events\nKafka: {in_kafka}\nread model: {in_read_model}")
    assert in_kafka == in_read_model == CLEAN


def test_config_alone_installs_and_the_relays_hold_until_init_has_run(
    app, namespace, database_url, pod_database, pod_brokers
):
    set_password(database_url, "postgres", "owner")
    config = {
        "app": app,
        "kafka": {"bootstrap_servers": pod_brokers},
        "journals": {"orders": {"url": "${DATABASE_URL}", "layout": "bridge"}},
        "relay": {"hold_retry_ms": 1000},
    }
    url = {"name": "DATABASE_URL", "value": f"postgres://postgres:owner@{pod_database}"}
    namespace.deploy({"config": config, "env": [url]})

    def holding():
        pods = namespace.pods("relay").values()
        answers = [get(pod, "/readyz") for pod in pods]
        return [(status, "bridge init" in body) for status, body in answers] == [(503, True)] * 2

    wait_until(holding, 120, "both relays say that the journal is not installed")
    assert {get(pod, "/livez")[0] for pod in namespace.pods("relay").values()} == {200}
    with pytest.raises(CommandError, match="failed"):
        namespace.helm("test")

    assert "installed" in namespace.kubectl("exec", RELAYS, "--", "journal-bridge", "init")
    assert restarts(settled(namespace, "relay", 2).values()) == 0
    uninstall(namespace)


def test_the_first_example_of_the_manual_works(
    namespace, database_url, pod_database, pod_brokers, kafka, tmp_path
):
    page = CHART.parents[1] / DEPLOY
    example = code_blocks(page.read_text(), "yaml")[0]
    path = tmp_path / "values.yaml"
    path.write_text(example.replace("registry.example.com/", "").replace("kafka:9092", pod_brokers))
    set_password(database_url, "postgres", "owner")
    namespace.create_secret("orders-db", url=f"postgresql://postgres:owner@{pod_database}")
    namespace.helm("install", CHART, "-f", path, "--wait")
    assert "Succeeded" in namespace.helm("test", "--logs")
    with writing(database_url) as written:
        wait_until(lambda: written, 30, "the first events are written")

    def has_published():
        pods = namespace.pods("relay").values()
        return any('topic="shop.orders"' in get(pod, "/metrics")[1] for pod in pods)

    wait_until(has_published, 60, "the topic exists")
    wait_until(
        lambda: audit(written, consume(kafka.bootstrap_servers, "shop.orders")) == CLEAN,
        60,
        "all events are published",
    )
    assert "orders" in namespace.kubectl("exec", RELAYS, "--", "journal-bridge", "status")
    uninstall(namespace)


def _commands(page, word):
    """Return the commands of the shell block of a page that holds this word."""
    blocks = code_blocks((CHART.parents[1] / page).read_text(), "sh")
    (block,) = [block for block in blocks if word in block]
    return block.replace("\\\n", " ").splitlines()


@pytest.mark.parametrize(
    ("page", "earlier_steps"),
    [
        ("README.md", ""),
        (
            "docs/how-to/replace-poller.md",
            'bridge discover "$DATABASE_URL" --bootstrap-servers kafka:9092 --app shop'
            " > bridge.yaml; bridge init",
        ),
    ],
    ids=["readme", "guide"],
)
def test_the_page_deploys_relays_for_an_outbox_table(
    app, namespace, database_url, pod_database, pod_brokers, kafka, tmp_path, page, earlier_steps
):
    (table,) = code_blocks((CHART.parents[1] / "README.md").read_text(), "sql")
    execute(database_url, table.replace("'orders'", f"'{app}.orders'"))
    set_password(database_url, "postgres", "owner")
    _build_the_image, *deployment = _commands(page, "helm install")
    script = "\n".join([earlier_steps, *deployment]).replace("registry.example.com/", "")
    script = script.replace("kafka:9092", pod_brokers).replace("--app shop", f"--app {app}")
    script = script.replace("shop-db", f"{app}-db")  # `discover` names the Secret after the app
    script = re.sub(r"\w+\.yaml", rf"{tmp_path}/\g<0>", script)
    url = f"postgresql://postgres:owner@{pod_database}"
    namespace.shell(
        f"set -e; export DATABASE_URL={url} RELAY_URL={url} BRIDGE_CONFIG={tmp_path}/bridge.yaml\n"
        f"PATH={Path(sys.executable).parent}:$PATH\n{script}"
    )
    pods = settled(namespace, "relay", 2).values()
    wait_until(
        lambda: any(f'topic="{app}.orders"' in get(pod, "/metrics")[1] for pod in pods),
        60,
        "the row is published",
    )
    assert [key for key, _ in consume(kafka.bootstrap_servers, f"{app}.orders")] == ["order-1"]
    uninstall(namespace)


def witnesses(url):
    """Return the tokens by which a relay recognises its database's history."""
    (schema,) = execute(url, "SELECT schemaname FROM pg_tables WHERE tablename = 'bridge_state'")[0]
    query = sql.SQL("SELECT value FROM {}.bridge_state WHERE starts_with(key, 'witness')")
    return set(execute(url, query.format(sql.Identifier(schema))))


def run_in_the_job(namespace, arguments):
    """Run a command as the manual does, and return its output."""
    start, wait, logs, result, delete = _commands(DEPLOY, "cursors reanchor --yes")
    namespace.shell(start.replace("cursors reanchor --yes", arguments))
    namespace.shell(wait.replace("1h", "180s"))
    output = namespace.shell(logs)
    assert "Complete" in namespace.shell(result), output
    namespace.shell(delete)
    return output


def test_the_job_reanchors_and_changes_the_routing(
    app, namespace, postgres, database_url, pod_database, pod_brokers, kafka, tmp_path, capsys
):
    def await_published(events, topic):
        wait_until(
            lambda: audit(events, consume(kafka.bootstrap_servers, topic)) == CLEAN,
            120,
            f"{len(events)} events are in {topic}",
        )

    def write_some(entities):
        with writing(database_url, entities) as written:
            wait_until(lambda: len(written) >= 200, 60, "events are written")
        return written

    set_password(database_url, "postgres", "owner")
    namespace.create_secret("orders-db", url=f"postgresql://postgres:owner@{pod_database}")
    config = {
        "app": app,
        "kafka": {"bootstrap_servers": pod_brokers},
        "journals": {
            "orders": {"url_file": "/etc/bridge/secrets/orders-db/url", "layout": "bridge"}
        },
        "relay": {"hold_retry_ms": 2000},
    }
    values = {"config": config, "secretMounts": ["orders-db"], "init": {"enabled": True}}
    namespace.deploy(values, *WAIT)
    first = settled(namespace, "relay", 2)
    events = write_some("before")
    await_published(events, f"{app}.orders")

    restored, name = postgres.create_database(), urlsplit(database_url).path[1:]
    copy_by_dump(database_url, restored)
    with writing(database_url, "lost") as lost:  # until the dump is too old for the cursor
        wait_until(
            lambda: lost and witnesses(database_url).isdisjoint(witnesses(restored)),
            120,
            "the witness is renewed",
        )
    events += lost
    await_published(events, f"{app}.orders")
    postgres.drop_database(database_url)
    execute(postgres.url(), f'ALTER DATABASE "{urlsplit(restored).path[1:]}" RENAME TO "{name}"')
    assert "installed" in run_in_the_job(namespace, "init")
    events += write_some("restored")
    wait_until(
        lambda: any("reanchor" in get(pod, "/readyz")[1] for pod in first.values()),
        120,
        "a relay asks for a re-anchor",
    )
    report = run_in_the_job(namespace, "cursors reanchor --yes")
    events += write_some("reanchored")
    await_published(events, f"{app}.orders")
    assert settled(namespace, "relay", 2).keys() == first.keys()
    assert restarts(namespace.pods("relay").values()) == 0

    changed = json.loads(namespace.helm("get values", "-o", "json"))
    changed["config"]["topics"] = {"name": "{app}.v2.{tag}"}
    (tmp_path / "values.yaml").write_text(json.dumps(changed))
    with writing(database_url, "moved") as moved:
        for line in _commands(DEPLOY, "cursors accept-routing"):
            namespace.shell(
                line.replace("values.yaml", f"{tmp_path}/values.yaml").replace("10m", "3m")
            )
    events += moved + write_some("after")
    assert not settled(namespace, "relay", 2).keys() & first.keys()

    def both_topics():
        topics = (f"{app}.orders", f"{app}.v2.orders")
        return [one for topic in topics for one in consume(kafka.bootstrap_servers, topic)]

    wait_until(lambda: len(both_topics()) >= len(events), 120, "the last events are published")
    old_topic = consume(kafka.bootstrap_servers, f"{app}.orders")
    assert not any(entity.startswith("after") for entity, _ in old_topic)
    found = audit(events, both_topics())
    with capsys.disabled():
        print(f"\n{report}{len(events)} events in two topics: {found}")
    assert found == CLEAN
    uninstall(namespace)


def test_the_steps_to_remove_bridge_leave_no_slot(
    app, namespace, database_url, pod_database, pod_brokers, kafka, tmp_path
):
    """The owner is no superuser, so it cannot take the slot from a relay."""
    stage = OutboxStage(tmp_path, database_url, kafka.bootstrap_servers, app)
    stage.create_outbox()
    for role in ("shop", "reader"):
        stage.sql(f"CREATE ROLE {role} LOGIN REPLICATION PASSWORD 'secret'")
        namespace.create_secret(role, url=f"postgresql://{role}:secret@{pod_database}")
    database = urlsplit(database_url).path[1:]
    stage.sql(f'ALTER DATABASE "{database}" OWNER TO shop', "ALTER TABLE outbox OWNER TO shop")
    journal = {"layout": "debezium-outbox", "ordering": "wal"}
    as_owner = {"urlFile": "/etc/bridge/secrets/shop/url", "relayRole": "reader"}
    values = {
        "config": {
            "app": app,
            "kafka": {"bootstrap_servers": pod_brokers},
            "journals": {"orders": journal | {"url_file": "/etc/bridge/secrets/reader/url"}},
            "topics": {"name": "{app}.{tag}"},
        },
        "secretMounts": ["reader"],
        "init": {"enabled": True, "secretMounts": ["shop"], "journals": {"orders": as_owner}},
    }
    namespace.deploy(values, *WAIT)
    stage.write("a", 1, delete=True)
    slots = "SELECT 1 FROM pg_replication_slots WHERE database = current_database()"
    held = f"{slots} AND active AND NOT temporary"
    wait_until(lambda: stage.records() and stage.sql(held), 120, "a relay publishes")

    *_, log = map(namespace.shell, _commands(DEPLOY, "maintenance.args=uninstall"))
    assert log.rstrip().endswith("uninstalled"), log
    for line in _commands(DEPLOY, "helm uninstall"):
        namespace.shell(line)
    assert stage.sql(slots) == stage.sql("SELECT 1 FROM pg_publication") == []
    assert stage.sql("SELECT 1 FROM pg_class WHERE starts_with(relname, 'bridge')") == []
    require_no_objects(namespace)


def test_the_audit_sees_each_kind_of_fault():
    written = [("a", 1), ("a", 2), ("a", 3)]
    assert audit(written, [("a", 2), ("a", 2), ("a", 1), ("b", 1)]) == dict.fromkeys(CLEAN, 1)
