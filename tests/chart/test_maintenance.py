"""The maintenance Job, and secrets that only the pods of one journal get."""

import re

import pytest

from bridge.errors import ConfigError
from tests.chart.rendering import HelmError, Release, template
from tests.chart.tools import HELM

UNINSTALL = {"maintenance": {"args": "uninstall", "id": "end", "journal": "orders"}}
ONLY_THE_JOB = ["--show-only", "templates/maintenance.yaml"]
OWN_SECRETS = {
    "env": [],
    "secretMounts": [],
    "journals": {
        "orders": {"env": [{"name": "DB_PASSWORD", "value": "of-orders"}]},
        "billing-eu": {"secretMounts": ["billing.db"]},
    },
}


def job(base, folder, values=None, **maintenance):
    """Render the Job as the manual does; return its pod's spec and its configuration."""
    release = Release(base, (values or {}) | {"maintenance": maintenance}, flags=ONLY_THE_JOB)
    assert [one["kind"] for one in release.objects] == ["ConfigMap", "Job"]
    assert release.one("Job")["spec"]["backoffLimit"] == 0
    (pod,) = release.pods()
    return pod["spec"], release.config_in(pod, folder)


def journal_of(pod):
    variables = {one["name"]: one.get("value") for one in pod["spec"]["containers"][0]["env"]}
    return variables["BRIDGE_JOURNAL"]


@pytest.mark.parametrize(
    "args", [" cursors  reshard --shards 4", ["cursors", "reshard", "--shards", 4]]
)
def test_the_job_runs_the_command_as_a_relay_would(tmp_path, args):
    spec, config = job("strimzi", tmp_path, args=args)
    assert spec["containers"][0]["args"] == ["cursors", "reshard", "--shards", "4"]
    assert (spec["restartPolicy"], spec["serviceAccountName"]) == ("Never", "shop-journal-bridge")
    assert config.journals["orders"].read_url() == "postgresql://orders-db@db/shop"
    assert "sasl.password" in config.kafka.properties
    assert "orders-owner" not in str(spec)


def test_the_job_of_a_replay_has_its_own_room_for_temporary_files(tmp_path):
    args = "replay --to search-refill --since 2026-03-01T08:00"
    spec, _ = job("strimzi", tmp_path, {"tmpSizeLimit": "1Gi"}, args=args, tmpSizeLimit="20Gi")
    assert spec["containers"][0]["args"] == args.split()
    assert {"name": "tmp", "emptyDir": {"sizeLimit": "20Gi"}} in spec["volumes"]


def test_the_job_brings_values_that_the_release_does_not_have_yet(tmp_path):
    records = {"format": "avro", "schemas": "/etc/bridge/schemas"}
    values = {
        "config": {"records": records, "schema_registry": {"url": "http://registry:8081"}},
        "schemas": {"Paid": {"type": "record", "name": "Paid", "fields": []}},
    }
    _, config = job("minimal", tmp_path, values, args="cursors accept-format")
    assert [path.name for path in config.records.schemas.iterdir()] == ["Paid.avsc"]


def test_the_job_can_connect_as_the_owner(tmp_path):
    _, config = job("full", tmp_path, args="uninstall", journal="orders", asOwner=True)
    assert config.journals["orders"].read_url() == "postgresql://orders-owner@db/shop"


def test_the_job_can_use_the_image_and_secrets_of_a_projection(tmp_path):
    spec, _ = job("full", tmp_path, OWN_SECRETS, args="projection", projection="order-totals")
    assert spec["containers"][0]["image"] == "registry.example.com/shop-projections:1.10"
    assert [one["secret"]["secretName"] for one in spec["volumes"] if "secret" in one] == [
        "read-model"
    ]


@pytest.mark.parametrize("helm", HELM)
@pytest.mark.parametrize(
    ("values", "flags", "message"),
    [
        ({"maintenance": {"args": "x", "journal": "order"}}, [], "not in config.journals"),
        ({"maintenance": {"args": "x", "projection": "total"}}, [], "not in projections"),
        ({"maintenance": {"args": "x", "asOwner": True}}, [], "needs maintenance.journal"),
        ({"maintenance": {"args": "x"}}, ["--is-upgrade"], "would run again"),
        ({"journals": {"order": {}}}, [], "journals.order is not in config.journals"),
        (UNINSTALL, [], "set init.journals.orders.enabled=false"),
    ],
)
def test_mistakes_are_refused(helm, values, flags, message):
    with pytest.raises(HelmError, match=message):
        template("full", values, helm=helm, flags=flags)


def test_only_the_pods_of_a_journal_get_its_secrets(tmp_path):
    release = Release("full", OWN_SECRETS | {"maintenance": {"args": "x", "journal": "orders"}})
    projection = release.pod("Deployment", "projection-order-totals")
    others = [pod for pod in release.pods() if pod is not projection]
    assert sorted(map(journal_of, others)) == ["billing-eu"] * 2 + ["orders"] * 4
    for pod in release.pods():
        own = None if pod is projection else journal_of(pod)
        assert ("of-orders" in str(pod)) == (own == "orders")
        assert ("billing.db" in str(pod)) == (own == "billing-eu")
        for name, journal in release.config_in(pod, tmp_path).journals.items():
            if name == own:
                assert journal.database == "postgresql"
            else:
                with pytest.raises(ConfigError, match="no URL"):
                    journal.read_url()


def test_a_job_that_is_kept_in_git_runs_once_for_each_id(tmp_path):
    def rendered(job_id, *flags):
        values = {"maintenance": {"args": "cursors reanchor --yes", "id": job_id}}
        return Release("strimzi", values, flags=[*ONLY_THE_JOB, *flags]).one("Job")

    _, config = job("strimzi", tmp_path, args="status", id="status-1")
    assert config.app == "shop"
    first = rendered("reanchor-1")
    assert first["metadata"]["name"] == "shop-journal-bridge-maintenance-reanchor-1"
    assert "ttlSecondsAfterFinished" not in first["spec"]
    assert "helm.sh/hook" not in first["metadata"].get("annotations", {})
    assert rendered("reanchor-1", "--is-upgrade") == first
    assert rendered("reanchor-2")["metadata"]["name"] != first["metadata"]["name"]


def test_a_rollback_leaves_the_job_of_an_id_and_its_configuration():
    without_hook = {"init": {"journals": {"orders": {"enabled": False}}}}
    release = Release("full", UNINSTALL | without_hook, flags=ONLY_THE_JOB)
    for kind in ("Job", "ConfigMap"):
        assert release.one(kind)["metadata"]["annotations"] == {"helm.sh/resource-policy": "keep"}


@pytest.mark.parametrize(
    ("config", "key"),
    [
        ({"journals": {"orders": {"url": "postgres://a:$ecret@db/x"}}}, "journals.orders.url"),
        ({"journals": {"orders": {"url": "postgres://db/x?password=ecret"}}}, "orders.url"),
        ({"kafka": {"properties": {"sasl.password": "/ecret"}}}, "properties.sasl.password"),
        ({"schema_registry": {"url": "http://r", "password": "ecret"}}, "registry.password"),
    ],
)
def test_a_password_in_the_configuration_is_refused_and_not_shown(config, key):
    with pytest.raises(HelmError, match=f"{key} holds a password") as refusal:
        template("full", {"config": config})
    assert not re.search(r"(?<![sS])ecret", str(refusal.value))


def test_variables_files_and_names_are_no_passwords():
    journal = {"url": "postgres://a:${P}@db:5432/x?passfile=/p&application_name=a@b"}
    kafka = {"properties": {"sasl.password": "${P}"}}
    records = {"value": {"password": "payload"}}
    assert template(
        "full", {"config": {"journals": {"orders": journal}, "kafka": kafka, "records": records}}
    )
