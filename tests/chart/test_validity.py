"""Each ci/*-values.yaml lints, renders, and is valid for Kubernetes and for the operators."""

import json
import re
import sys
import tomllib

import pytest
from jsonschema import Draft202012Validator, ValidationError
from ruamel.yaml import YAML

from bridge import __version__
from tests.chart.rendering import VALUES_FILES, Release, run
from tests.chart.tools import HELM, OPERATOR_SCHEMAS
from tests.chart.values_schema import (
    CHART,
    SCHEMA_FILE,
    STRIMZI_ACL,
    list_of,
    one_of,
    section,
    values_schema,
)
from tests.docs.pages import code_blocks

BASES = [path.name.removesuffix("-values.yaml") for path in VALUES_FILES]
OLDEST_KUBERNETES, NEWEST_KUBERNETES = "1.27", "1.37"
# Strimzi's CRDs are in no package registry; this is the part of KafkaUser that the chart uses.
KAFKA_USER_SPEC = section(
    ["authentication"],
    authentication=section(["type"], type=one_of("scram-sha-512", "tls")),
    authorization=section(["type", "acls"], type=one_of("simple"), acls=list_of(STRIMZI_ACL)),
)


def strict(schema):
    """Refuse unknown fields, which the API server would drop."""
    for part in [schema, *schema["$defs"].values()]:
        if "properties" in part:
            part["additionalProperties"] = False
    return schema


def validate_custom_resource(resource):
    if resource["kind"] == "KafkaUser":
        Draft202012Validator(KAFKA_USER_SPEC).validate(resource["spec"])
    else:
        schema = json.loads(OPERATOR_SCHEMAS.read_text())[resource["kind"]]
        Draft202012Validator(strict(schema)).validate(resource)


def is_custom(resource):
    return resource["apiVersion"].startswith(("monitoring.coreos.com/", "kafka.strimzi.io/"))


@pytest.mark.parametrize("helm", HELM)
@pytest.mark.parametrize("values", [CHART / "values.yaml", *VALUES_FILES], ids=lambda p: p.name)
def test_lint(helm, values):
    assert "0 chart(s) failed" in run(helm, "lint", "--strict", CHART, "-f", values)


@pytest.mark.parametrize("base", BASES)
def test_helm_3_and_4_render_the_same(base):
    assert Release(base, helm="helm3").objects == Release(base).objects


@pytest.mark.parametrize("base", BASES)
@pytest.mark.parametrize("version", [OLDEST_KUBERNETES, NEWEST_KUBERNETES])
def test_built_in_kinds_are_strictly_valid(tmp_path, base, version):
    values = {"maintenance": {"args": "status"}, "initContainers": [{"name": "a", "image": "b"}]}
    objects = [one for one in Release(base, values).objects if not is_custom(one)]
    path = tmp_path / "objects.yaml"
    YAML(typ="safe").dump_all(objects, path)
    output = run("kubernetes-validate", "--strict", "-k", version, path)
    # It exits with 0 after skipping a kind that it does not know.
    assert output.count(" passed for resource ") == len(objects), output


def test_custom_resources_are_strictly_valid():
    resources = [one for base in BASES for one in Release(base).objects if is_custom(one)]
    assert {one["kind"] for one in resources} == {"KafkaUser", "PodMonitor", "PrometheusRule"}
    for resource in resources:
        validate_custom_resource(resource)
        with pytest.raises(ValidationError, match="misspelled"):
            validate_custom_resource(resource | {"spec": resource["spec"] | {"misspelled": 1}})


@pytest.mark.parametrize("base", BASES)
def test_bridge_accepts_the_configuration_of_every_pod(tmp_path, base):
    release = Release(base)
    for pod in release.pods():
        assert release.config_in(pod, tmp_path).app == "shop"


def test_the_output_of_bridge_acls_fits_the_kafka_user(tmp_path):
    path = tmp_path / "bridge.yaml"
    path.write_text(Release().one("ConfigMap")["data"]["bridge.yaml"])
    printed = run(sys.executable, "-m", "bridge", "acls", "--format", "strimzi", "-c", path)
    acls = YAML(typ="safe").load(printed)
    user = Release("strimzi", {"kafkaUser": {"acls": acls}}).one("KafkaUser")
    assert user["spec"]["authorization"]["acls"] == acls


def test_the_values_schema_embeds_the_current_configuration_schema():
    current = json.loads(SCHEMA_FILE.read_text()) == values_schema()
    assert current, "values.schema.json is out of date: run `make chart-schema`"


def test_the_chart_has_the_version_of_the_project():
    chart = YAML(typ="safe").load(CHART / "Chart.yaml")
    assert chart["version"] == chart["appVersion"] == __version__
    assert chart["kubeVersion"] == f">={OLDEST_KUBERNETES}.0-0"


def test_the_image_has_every_extra():
    root = CHART.parents[1]
    extras = tomllib.loads((root / "pyproject.toml").read_text())["project"][
        "optional-dependencies"
    ]
    in_image = (root / "Dockerfile").read_text().partition("ARG EXTRAS=")[2].split()[0]
    assert set(in_image.split(",")) == set(extras)


def test_the_values_in_the_manual_render(tmp_path):
    page = CHART.parents[1] / "docs" / "operations" / "deploy.md"
    values = {}
    for block in code_blocks(page.read_text(), "yaml"):
        values |= YAML(typ="safe").load(block)
    release = Release(None, values)
    assert len(release.pods()) == 5
    for pod in release.pods():
        assert release.config_in(pod, tmp_path).app == "shop"


def test_the_guides_values_hold_its_configuration(tmp_path):
    page = (CHART.parents[1] / "docs" / "how-to" / "replace-poller.md").read_text()
    configuration = code_blocks(page, "yaml")[0] + "    delete_after_ms: 604800000\n"
    (tmp_path / "bridge.yaml").write_text(configuration)
    (write_values,) = re.findall(r"(?ms)^cat > values.yaml .*?^END$", page)
    run("bash", "-c", f"cd '{tmp_path}'\n{write_values}")
    monitoring = "\n".join(re.findall(r"`(\w+: \{enabled: true\})`", page))
    yaml = YAML(typ="safe")
    release = Release(None, yaml.load((tmp_path / "values.yaml").read_text() + monitoring))
    (rendered,) = release.one("ConfigMap")["data"].values()
    assert yaml.load(rendered)["journals"] == yaml.load(configuration)["journals"]
    assert release.one("Deployment")["spec"]["replicas"] == 2
    assert release.one("PodMonitor")
    assert release.one("PrometheusRule")
