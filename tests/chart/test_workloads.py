"""The workloads that the chart renders from its values."""

import json

import pytest
from ruamel.yaml import YAML

from bridge.records.formats.avro.folder import load_schemas
from tests.chart.rendering import HelmError, Release, template
from tests.chart.tools import HELM
from tests.chart.values_schema import CHART

PROJECTION = {"target": "a:b", "image": {"repository": "own", "tag": "1"}}


@pytest.fixture(scope="module")
def full():
    return Release("full")


def container(pod):
    (only,) = pod["spec"]["containers"]
    return only


def test_config_alone_gives_a_leader_and_a_standby_with_the_port_and_hold(tmp_path):
    release = Release()
    deployment = release.one("Deployment")
    pod = deployment["spec"]["template"]
    config = release.config_in(pod, tmp_path)
    assert deployment["spec"]["replicas"] == 2
    assert container(pod)["args"] == ["relay", "--journal", "orders"]
    assert (config.service.host, config.relay.on_fatal) == ("0.0.0.0", "hold")
    assert container(pod)["ports"] == [{"name": "http", "containerPort": config.service.port}]
    assert container(pod)["livenessProbe"]["httpGet"] == {"path": "/livez", "port": "http"}
    assert container(pod)["readinessProbe"]["httpGet"] == {"path": "/readyz", "port": "http"}
    assert pod["spec"]["terminationGracePeriodSeconds"] > 60


@pytest.mark.parametrize("helm", HELM)
def test_schemas_reach_the_relay_and_roll_it(tmp_path, helm):
    paid = {"type": "record", "name": "Paid", "fields": [{"name": "n", "type": "long"}]}
    config = {
        "records": {"format": "avro", "schemas": "/etc/bridge/schemas"},
        "schema_registry": {"url": "http://registry:8081", "auto_register": False},
    }

    def release(**more):
        schemas = {"Paid": paid, "shop.Sent": json.dumps(paid | {"name": "Sent"}), **more}
        return Release(values={"config": config, "schemas": schemas}, helm=helm)

    before = release()
    pod = before.pod("Deployment", "relay-orders")
    schemas = load_schemas(before.config_in(pod, tmp_path).records.schemas)
    assert {key: one.name for key, one in schemas.items()} == {"Paid": "Paid", "shop.Sent": "Sent"}
    after = release(New=paid).pod("Deployment", "relay-orders")
    assert after["metadata"]["annotations"] != pod["metadata"]["annotations"]
    with pytest.raises(HelmError, match="format"):
        template(values={"config": {"records": {"format": "xml"}}}, helm=helm)


def test_config_wins_over_the_defaults_of_the_chart(tmp_path, full):
    pod = full.pod("Deployment", "relay-orders")
    config = full.config_in(pod, tmp_path)
    assert (config.service.port, config.service.host, config.relay.on_fatal) == (9100, "::", "exit")
    assert container(pod)["ports"][0]["containerPort"] == 9100


@pytest.mark.parametrize("helm", HELM)
def test_config_survives_rendering(tmp_path, helm):
    strings = ["on", "no", "1e3", "007", "0o17", "1_000", "null", "~", "<<", "=", "2024-01-01"]
    strings += ["*", "{{ .Release.Name }}", "a: b #c", "ü", "long word " * 20 + "end", "a\nb"]
    values = {
        "journals": {"123": {"url": "postgres://h/db", "layout": "bridge"}},
        "topics": {"name": "{journal}.{tag}", "include": strings},
        "kafka": {"properties": {"queue.buffering.max.kbytes": 2_097_151, "client.id": "1e3"}},
        "relay": {"batch_max_bytes": 268_435_456},
    }
    values["journals"]["123"]["kept_log_max_bytes"] = 2**50
    release = Release(values={"config": values}, helm=helm)
    pod = release.pod("Deployment", "relay-123")
    config = release.config_in(pod, tmp_path)
    assert list(config.topics.include) == strings
    assert config.kafka.properties == {"queue.buffering.max.kbytes": "2097151", "client.id": "1e3"}
    assert config.relay.batch_max_bytes == 268_435_456
    assert config.journals["123"].kept_log_max_bytes == 2**50
    assert pod["metadata"]["labels"]["journal-bridge/journal"] == "123"


def test_config_may_have_empty_sections_and_variables(tmp_path):
    config = {"relay": {"shards": "${N}"}, "service": None, "topics": None}
    release = Release(values={"config": config, "env": [{"name": "N", "value": "1"}]})
    assert release.one("Deployment")["spec"]["replicas"] == 2
    assert release.config_in(release.pod("Deployment", ""), tmp_path).service.port == 8080


@pytest.mark.parametrize("helm", HELM)
@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"config": {"relay": {"shard": 2}}}, "'shard' not allowed"),
        ({"config": {"journals": {"orders": {"layout": "bridg"}}}}, "orders/layout"),
        ({"config": {"topics": {"partitions": 0}}}, "topics/partitions"),
        ({"config": {"service": {"port": "${PORT}"}}}, "must be a number"),
        ({"config": {"service": {"host": "127.0.0.1"}}}, "loopback"),
        ({"secretMount": ["a"]}, "'secretMount' not allowed"),
        ({"image": {"tag": 1.1}}, "image/tag"),
        ({"projections": {"a": {"target": "a:b"}}}, "missing property 'image'"),
        ({"projections": {"a": PROJECTION | {"image": {"repository": "r"}}}}, "'tag'"),
        ({"init": {"enabled": True, "journals": {"order": {}}}}, "not in config.journals"),
        ({"kafkaUser": {"enabled": True}}, "kafkaUser.cluster is required"),
        ({"prometheusRule": {"enabled": True, "disabled": ["Nope"]}}, "no alert Nope"),
    ],
)
def test_mistakes_fail_at_install(helm, values, message):
    with pytest.raises(HelmError, match=message):
        template(values=values, helm=helm)


@pytest.mark.parametrize("helm", HELM)
def test_null_for_any_value_renders_or_names_it(helm):
    for key in [
        *YAML(typ="safe").load(CHART / "values.yaml"),
        "podDisruptionBudget.maxUnavailable",
    ]:
        try:
            outcome = template(flags=["--set", f"{key}=null"], helm=helm)
        except HelmError as e:
            outcome = str(e)
            assert key in outcome.partition("schema")[2], outcome
        assert ": null" not in outcome, key


def test_config_is_required():
    with pytest.raises(HelmError, match="config is required"):
        template(None)


@pytest.mark.parametrize("helm", HELM)
def test_null_removes_a_setting_for_one_workload(helm):
    own = {
        "resources": {"limits": {"memory": None}, "requests": None},
        "nodeSelector": {"pool": None},
        "priorityClassName": None,
        "secretMounts": None,
    }
    values = {
        "resources": {"limits": {"cpu": "2", "ephemeral-storage": None}},
        "nodeSelector": {"pool": "a", "disk": "ssd"},
        "priorityClassName": "high",
        "secretMounts": ["db"],
        "relay": own,
        "projections": {"totals": PROJECTION},
    }
    release = Release(values=values, helm=helm)
    relay, other = (release.pod("Deployment", name) for name in ("relay-orders", "totals"))
    assert container(relay)["resources"] == {"limits": {"cpu": "2"}}
    assert relay["spec"]["nodeSelector"] == {"disk": "ssd"}
    assert "priorityClassName" not in relay["spec"]
    assert [volume["name"] for volume in relay["spec"]["volumes"]] == ["config", "tmp"]
    assert container(other)["resources"]["limits"].keys() == {"cpu", "memory"}
    assert other["spec"]["nodeSelector"] == values["nodeSelector"]


@pytest.mark.parametrize("helm", HELM)
def test_null_leaves_the_replicas_to_an_autoscaler(helm):
    projections = {"scaled": PROJECTION | {"replicas": None}, "fixed": PROJECTION}
    release = Release(values={"projections": projections}, helm=helm)
    assert "replicas" not in release.one("Deployment", "scaled")["spec"]
    assert release.one("Deployment", "fixed")["spec"]["replicas"] == 1


def test_replicas_cover_the_shards_and_a_standby(full):
    assert full.one("Deployment", "relay-billing-eu")["spec"]["replicas"] == 3
    stopped = Release(values={"relay": {"replicas": 0}})
    assert stopped.one("Deployment")["spec"]["replicas"] == 0


def test_only_a_change_of_config_changes_the_checksum():
    def checksum(values):
        pod = Release(values=values).pod("Deployment", "")
        return pod["metadata"]["annotations"]["checksum/config"]

    assert checksum({}) == checksum({"logLevel": "debug"}) != checksum({"config": {"app": "b"}})


def test_each_selector_matches_the_pods_of_one_deployment(full):
    labels = [pod["metadata"]["labels"] for pod in full.pods()]
    selecting = [*full.all("Deployment"), *full.all("PodDisruptionBudget")]
    assert len(selecting) == 6
    for one in selecting:
        wanted = one["spec"]["selector"]["matchLabels"].items()
        assert sum(wanted <= found.items() for found in labels) == 1


def test_long_names_stay_legal_and_distinct():
    journals = {"a" * 62 + end: {"url": "postgres://h/d", "layout": "bridge"} for end in "xy"}
    values = {"config": {"journals": journals}}
    objects = Release("full", values, release="r" * 53).objects
    names = [(one["kind"], one["metadata"]["name"]) for one in objects]
    assert len(set(names)) == len(names)
    assert max(len(name) for _, name in names) <= 63


def test_every_pod_meets_pod_security_restricted(full):
    assert len(full.pods()) == 5
    for pod in full.pods():
        assert pod["spec"]["securityContext"]["runAsNonRoot"] is True
        assert pod["spec"]["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}
        assert container(pod)["securityContext"] == {
            "allowPrivilegeEscalation": False,
            "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"]},
        }


def test_the_platform_may_choose_the_uid():
    unset = dict.fromkeys(["runAsUser", "runAsGroup", "fsGroup"])
    pod = Release(values={"podSecurityContext": unset}).pod("Deployment", "")
    assert set(pod["spec"]["securityContext"]) == {"runAsNonRoot", "seccompProfile"}


def test_a_workload_overrides_the_shared_settings_for_itself_only():
    own = {
        "env": [{"name": "A", "value": "own"}],
        "resources": {"requests": {"cpu": 2}},
        "securityContext": {"readOnlyRootFilesystem": False},
    }
    shared = [{"name": "A", "value": "shared"}, {"name": "B", "value": "shared"}]
    release = Release("full", {"env": shared, "projections": {"a": PROJECTION | own}})
    changed = container(release.pod("Deployment", "projection-a"))
    other = container(release.pod("Deployment", "projection-order-totals"))
    assert (changed["image"], changed["args"]) == ("own:1", ["project", "a:b"])
    assert changed["env"][-2:] == [shared[1], *own["env"]]
    assert changed["resources"]["requests"] == {"cpu": 2, "memory": "256Mi"}
    assert changed["securityContext"]["readOnlyRootFilesystem"] is False
    assert other["env"][-2:] == shared
    assert other["resources"]["requests"]["cpu"] == "100m"
    assert "@sha256:" in container(release.pod("Deployment", "relay-orders"))["image"]


@pytest.mark.parametrize("base", ["strimzi", "full"])
def test_only_init_gets_the_url_of_the_owner(tmp_path, base):
    release = Release(base)
    init = release.config_in(release.pod("Job", "init-orders"), tmp_path)
    assert init.journals["orders"].read_url() == "postgresql://orders-owner@db/shop"
    assert "orders-owner" not in str([release.all("Deployment"), release.all("Pod")])


def test_init_needs_nothing_that_is_created_after_it():
    release = Release("strimzi")
    spec = release.pod("Job", "init-orders")["spec"]
    assert container({"spec": spec})["args"][-2:] == ["--relay-role", "relay"]
    assert release.one("KafkaUser")["metadata"]["name"] not in str(spec["volumes"])
    for kind, name in [
        ("ServiceAccount", spec["serviceAccountName"]),
        ("ConfigMap", spec["volumes"][0]["configMap"]["name"]),
    ]:
        annotations = release.one(kind, name)["metadata"]["annotations"]
        assert annotations["helm.sh/hook"] == "pre-install,pre-upgrade"
        assert int(annotations["helm.sh/hook-weight"]) < 0


def test_the_network_policy_opens_only_what_is_named(full):
    closed = Release(values={"networkPolicy": {"enabled": True}}).one("NetworkPolicy")["spec"]
    assert (closed["policyTypes"], "ingress" in closed) == (["Ingress"], False)
    opened = full.one("NetworkPolicy", "journal-bridge")["spec"]
    assert opened["ingress"][0]["ports"] == [{"port": "http", "protocol": "TCP"}]
    ports = [port["port"] for rule in opened["egress"] for port in rule["ports"]]
    assert ports == [53, 53, 5432, 9092]


def test_extra_objects_are_templates(full):
    assert full.one("ConfigMap", "proxy")["data"] == {"RELEASE": "shop"}
    text = "{apiVersion: v1, kind: Secret, metadata: {name: {{ .Release.Name }} } }"
    assert Release(values={"extraObjects": [text]}).one("Secret")["metadata"] == {"name": "shop"}
