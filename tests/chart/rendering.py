"""Runs Helm on the chart and reads what it renders."""

import json
import subprocess

from ruamel.yaml import YAML

from bridge.config import load_config
from tests.chart.values_schema import CHART

VALUES_FILES = sorted((CHART / "ci").glob("*-values.yaml"))


class HelmError(Exception):
    """Helm refused the chart or its values."""


def run(*command, stdin=None):
    """Run a tool and return its output; fail the test if it fails."""
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def template(
    base="minimal", values=None, *, helm="helm", release="shop", namespace="prod", flags=()
):
    """Render ci/BASE-values.yaml, overridden by `values`."""
    files = ["-f", CHART / "ci" / f"{base}-values.yaml"] if base else []
    done = subprocess.run(
        [helm, "template", release, CHART, "--namespace", namespace, *files, "-f", "-", *flags],
        input=json.dumps(values or {}),
        capture_output=True,
        text=True,
        check=False,
    )
    if done.returncode != 0:
        raise HelmError(done.stderr)
    return done.stdout


class Release:
    """The objects that `template` renders for the same arguments."""

    def __init__(self, *arguments, **options):
        self.text = template(*arguments, **options)
        self.objects = [one for one in YAML(typ="safe").load_all(self.text) if one]

    def all(self, kind):
        return [one for one in self.objects if one["kind"] == kind]

    def one(self, kind, suffix=""):
        (found,) = (one for one in self.all(kind) if one["metadata"]["name"].endswith(suffix))
        return found

    def pods(self):
        """Return the pod templates of all workloads, and the test pod."""
        workloads = [*self.all("Deployment"), *self.all("Job")]
        return [*(one["spec"]["template"] for one in workloads), *self.all("Pod")]

    def pod(self, kind, suffix):
        return self.one(kind, suffix)["spec"]["template"]

    def config_in(self, pod, folder):
        """Load the configuration as `pod` would, with stand-ins for the Secrets that it mounts."""
        (container,) = pod["spec"]["containers"]
        volumes = {volume["name"]: volume for volume in pod["spec"]["volumes"]}
        root = folder / str(len(list(folder.iterdir())))

        def relocated(text):
            return text.replace("/etc/bridge/", f"{root}/etc/bridge/")

        for mount in container["volumeMounts"]:
            volume, target = volumes[mount["name"]], root / mount["mountPath"].lstrip("/")
            files = {}
            if "configMap" in volume:
                files = self.one("ConfigMap", volume["configMap"]["name"])["data"]
            elif "secret" in volume:
                url = f"postgresql://{volume['secret']['secretName']}@db/shop"
                files = {"url": url, "password": "x", "ca.crt": "x"}
            if items := volume.get("configMap", {}).get("items"):
                files = {item["path"]: files[item["key"]] for item in items}
            if "subPath" in mount:
                target, files = target.parent, {target.name: files[mount["subPath"]]}
            target.mkdir(parents=True)
            for name, text in files.items():
                (target / name).write_text(relocated(text))
        environ = {one["name"]: relocated(one.get("value", "x")) for one in container["env"]}
        return load_config(root.joinpath(environ["BRIDGE_CONFIG"]), environ)
