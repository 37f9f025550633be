"""kubectl and Helm in one namespace, for one release of the chart."""

import json
import os
import subprocess

from tests.chart.values_schema import CHART

RELEASE = "shop"
HELM = os.environ.get("HELM", "helm")


class CommandError(Exception):
    """kubectl or Helm failed."""


def _run(*command, stdin=None):
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise CommandError(f"{' '.join(map(str, command))}\n{done.stdout}{done.stderr}")
    return done.stdout


class Namespace:
    """A new namespace that enforces Pod Security `restricted`."""

    def __init__(self, name):
        self.name = name
        _run("kubectl", "create", "namespace", name)
        _run("kubectl", "label", "namespace", name, "pod-security.kubernetes.io/enforce=restricted")

    def kubectl(self, *arguments):
        return _run("kubectl", "--namespace", self.name, *arguments)

    def helm(self, command, *arguments):
        return _run(HELM, "--namespace", self.name, *command.split(), RELEASE, *arguments)

    def shell(self, line):
        """Run a line of the manual from the project's root, in this namespace."""
        line = line.replace("-f values.yaml", f"-f <(helm get values {RELEASE} -o yaml)")
        programs = (
            f'helm() {{ command {HELM} --namespace {self.name} "$@"; }}\n'
            f'kubectl() {{ command kubectl --namespace {self.name} "$@"; }}\n'
        )
        return _run("bash", "-o", "pipefail", "-c", f"cd '{CHART.parents[1]}'\n{programs}{line}")

    def deploy(self, values, *options):
        """Install or upgrade the release."""
        command = [HELM, "--namespace", self.name, "upgrade", "--install", RELEASE, CHART]
        return _run(*command, "-f", "-", *options, stdin=json.dumps(values))

    def create_secret(self, name, **keys):
        literals = [f"--from-literal={key}={value}" for key, value in keys.items()]
        self.kubectl("create", "secret", "generic", name, *literals)

    def pods(self, component):
        """Return name → pod, including those that are stopping."""
        selector = f"app.kubernetes.io/component={component}"
        found = json.loads(self.kubectl("get", "pods", "-l", selector, "-o", "json"))["items"]
        return {pod["metadata"]["name"]: pod for pod in found}

    def diagnosis(self):
        """Return the namespace's events and the end of each pod's log."""
        parts = [self.kubectl("get", "pods,events")]
        for pod in self.kubectl("get", "pods", "-o", "name").split():
            try:
                parts.append(f"{pod}\n{self.kubectl('logs', '--tail=30', pod)}")
            except CommandError as error:
                parts.append(str(error))
        return "\n".join(parts)
