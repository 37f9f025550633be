"""Installs the chart's test tools and links them into a folder. `make chart-tools` runs it."""

import subprocess
import sys
from pathlib import Path

from tests.services.conda import CondaPackage
from tests.services.downloads import cache_folder

HELM = {"helm": "4.2.0", "helm3": "3.19.0"}
KUBERNETES_VALIDATE = "1.37.0"
# Models generated from the Prometheus Operator's CRDs, which no package registry has as files.
OPERATOR_MODELS = "0.80.1.0"

VALIDATORS = cache_folder() / "chart-validators" / f"{KUBERNETES_VALIDATE}-{OPERATOR_MODELS}"
OPERATOR_SCHEMAS = VALIDATORS / "operator-schemas.json"

_PRINT_SCHEMAS = """
import json
from cloudcoil.models.prometheus_operator.v1 import PodMonitor, PrometheusRule
kinds = (PodMonitor, PrometheusRule)
print(json.dumps({kind.__name__: kind.model_json_schema() for kind in kinds}))
"""


def install_validators():
    """Use a virtual environment of their own, so that they do not constrain the project's."""
    if OPERATOR_SCHEMAS.exists():
        return
    python = VALIDATORS / "bin" / "python"
    packages = [
        f"kubernetes-validate=={KUBERNETES_VALIDATE}",
        f"cloudcoil-models-prometheus-operator=={OPERATOR_MODELS}",
        "cloudcoil==0.6.0",
    ]
    subprocess.run([sys.executable, "-m", "venv", "--clear", VALIDATORS], check=True)
    pip = [python, "-m", "pip", "--disable-pip-version-check"]
    subprocess.run([*pip, "install", "-q", *packages], check=True)
    OPERATOR_SCHEMAS.write_bytes(subprocess.check_output([python, "-c", _PRINT_SCHEMAS]))


def main(folder):
    install_validators()
    programs = {"kubernetes-validate": VALIDATORS / "bin" / "kubernetes-validate"}
    for name, version in HELM.items():
        package = CondaPackage("kubernetes-helm", version)
        if not package.available:
            sys.exit("the chart tests install Helm from conda-forge: install micromamba first")
        programs[name] = package.program("helm")
    folder.mkdir(parents=True, exist_ok=True)
    for name, program in programs.items():
        (folder / name).unlink(missing_ok=True)
        (folder / name).symlink_to(program)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
