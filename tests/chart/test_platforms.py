"""Values that fit the chart to a platform: sidecars, rollouts, registries, parent charts."""

import json
import re
import shutil

import pytest
from ruamel.yaml import YAML

from bridge import __version__
from tests.chart.rendering import HelmError, Release, run, template
from tests.chart.tools import HELM
from tests.chart.values_schema import CHART

PROXY = {"name": "proxy", "image": "example.com/proxy:2"}


def test_a_sidecar_runs_in_every_pod_and_lets_jobs_end():
    wait = {"name": "wait", "image": "example.com/wait:1", "securityContext": {"runAsUser": 7}}
    values = {"sidecars": [PROXY], "initContainers": [wait], "maintenance": {"args": "status"}}
    pods = Release("full", values).pods()
    components = {pod["metadata"]["labels"]["app.kubernetes.io/component"] for pod in pods}
    assert components == {"relay", "projection", "init", "test", "maintenance"}
    for pod in pods:
        (bridge,) = pod["spec"]["containers"]
        sidecar = PROXY | {"restartPolicy": "Always", "securityContext": bridge["securityContext"]}
        assert pod["spec"]["initContainers"] == [sidecar, wait]


def test_sidecars_are_refused_where_they_would_block_the_pod():
    with pytest.raises(HelmError, match=r"sidecars need Kubernetes 1\.29"):
        template(values={"sidecars": [PROXY]}, flags=["--kube-version", "1.28.9"])


def test_deployments_take_annotations_a_strategy_and_a_limit_for_tmp():
    no_surge = {"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}}
    values = {
        "deploymentAnnotations": {"example.com/reload": "true"},
        "tmpSizeLimit": "2Gi",
        "relay": {"strategy": no_surge, "deploymentAnnotations": {"example.com/wave": "2"}},
        "projections": {"order-totals": {"strategy": {"type": "Recreate"}}},
    }
    release = Release("full", values)
    relay, projection = (release.one("Deployment", end) for end in ("-orders", "-order-totals"))
    assert relay["spec"]["strategy"] == no_surge
    assert projection["spec"]["strategy"] == {"type": "Recreate"}
    assert projection["metadata"]["annotations"] == values["deploymentAnnotations"]
    assert list(relay["metadata"]["annotations"]) == ["example.com/reload", "example.com/wave"]
    for pod in release.pods():
        assert {"name": "tmp", "emptyDir": {"sizeLimit": "2Gi"}} in pod["spec"]["volumes"]


def test_by_default_an_old_pod_stops_only_after_its_replacement_is_ready():
    strategy = Release().one("Deployment")["spec"]["strategy"]
    assert strategy == {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}
    with pytest.raises(HelmError, match="set maxUnavailable to 1"):
        template(values={"strategy": {"rollingUpdate": {"maxSurge": 0}}})


@pytest.mark.parametrize(
    ("repository", "mirrored"),
    [
        ("journal-bridge", "journal-bridge"),
        ("team/bridge", "team/bridge"),
        ("registry.example.com/team/bridge", "team/bridge"),
        ("registry:5000/bridge", "bridge"),
        ("localhost/bridge", "bridge"),
        ("mirror.example.com/hub/bridge", "bridge"),
    ],
)
def test_the_global_registry_replaces_that_of_an_image(repository, mirrored):
    shared = {"imageRegistry": "mirror.example.com/hub", "imagePullSecrets": ["a", {"name": "b"}]}
    values = {"global": shared, "image": {"repository": repository}}
    spec = Release(values=values).pod("Deployment", "")["spec"]
    assert spec["containers"][0]["image"] == f"mirror.example.com/hub/{mirrored}:{__version__}"
    assert spec["imagePullSecrets"] == [{"name": "a"}, {"name": "b"}]


@pytest.mark.parametrize("helm", HELM)
def test_a_parent_chart_uses_it_twice_under_aliases_on_openshift(tmp_path, helm):
    shutil.copytree(CHART, tmp_path / "charts" / CHART.name)
    aliases = ["ordersRelay", "billing_relay"]
    dependencies = [{"name": CHART.name, "version": __version__, "alias": one} for one in aliases]
    parent = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": dependencies}
    own = YAML(typ="safe").load(CHART / "ci" / "full-values.yaml")
    own |= {"openshift": True, "sidecars": [PROXY], "extraObjects": []}
    values = dict.fromkeys(aliases, own) | {"global": {"imageRegistry": "mirror.example.com"}}
    (tmp_path / "Chart.yaml").write_text(json.dumps(parent))
    (tmp_path / "values.yaml").write_text(json.dumps(values))

    text = run(helm, "template", "shop", tmp_path)
    objects = [one for one in YAML(typ="safe").load_all(text) if one]
    names = [(one["kind"], one["metadata"]["name"]) for one in objects]
    assert len(set(names)) == len(names)
    assert all(re.match("shop-(orders|billing)-relay[-a-z]*$", name) for _, name in names)
    assert not re.search("runAsUser|runAsGroup|fsGroup|registry.example.com", text)
    assert "runAsNonRoot: true" in text
