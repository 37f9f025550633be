"""Generates the chart's values.schema.json. `make chart-schema` runs it."""

import json
from pathlib import Path

from bridge.config.schema import config_schema
from bridge.config.values import NAME_LENGTH_MAX, NAME_PATTERN

CHART = Path(__file__).parents[2] / "helm" / "journal-bridge"
SCHEMA_FILE = CHART / "values.schema.json"

STRING = {"type": "string"}
NAME = {"type": "string", "minLength": 1}
BOOLEAN = {"type": "boolean"}
OBJECT = {"type": "object"}
STRING_MAP = {"type": "object", "additionalProperties": STRING}


def section(required=(), **keys):
    schema = {"type": "object", "additionalProperties": False, "properties": keys}
    return schema | ({"required": list(required)} if required else {})


def list_of(items):
    return {"type": "array", "items": items}


def by_name(values):
    names = {"pattern": f"^{NAME_PATTERN}$", "maxLength": NAME_LENGTH_MAX}
    return {"type": "object", "propertyNames": names, "additionalProperties": values}


def integer(minimum):
    return {"type": "integer", "minimum": minimum}


def one_of(*values):
    return {"enum": list(values)}


def or_null(schema):
    """Allow null for the value and for each of its keys."""
    allowed = schema | {"type": [schema["type"], "null"]}
    if isinstance(others := schema.get("additionalProperties"), dict):
        allowed["additionalProperties"] = or_null(others)
    if "properties" in schema:
        allowed["properties"] = {key: or_null(one) for key, one in schema["properties"].items()}
    return allowed


IMAGE = section(
    repository=NAME,
    tag=STRING,
    digest={"type": "string", "pattern": "^(sha256:[0-9a-f]{64})?$"},
    pullPolicy=one_of("Always", "IfNotPresent", "Never"),
)
PROBE = section(
    initialDelaySeconds=integer(0),
    periodSeconds=integer(1),
    timeoutSeconds=integer(1),
    failureThreshold=integer(1),
)
CONTAINERS = list_of({"type": "object", "required": ["name", "image"]})
PODS = {"type": ["integer", "string"], "minimum": 0, "pattern": "^[0-9]+%$"}
# The API server validates the inside of Kubernetes' own structures.
POD_SETTINGS = {
    "image": IMAGE,
    "imagePullSecrets": list_of(section(["name"], name=NAME)),
    "logLevel": one_of("debug", "info", "warning", "error"),
    "secretMounts": list_of(NAME),
    "env": list_of(section(["name"], name=NAME, value=STRING, valueFrom=OBJECT)),
    "envFrom": list_of(OBJECT),
    "extraVolumes": list_of(OBJECT),
    "extraVolumeMounts": list_of(OBJECT),
    "sidecars": CONTAINERS,
    "initContainers": CONTAINERS,
    "tmpSizeLimit": {"type": "string", "pattern": "^([0-9]+(\\.[0-9]+)?([KMGT]i|[kMGT])?)?$"},
    "resources": section(requests=OBJECT, limits=OBJECT, claims=list_of(OBJECT)),
    "podAnnotations": STRING_MAP,
    "podLabels": STRING_MAP,
    "podSecurityContext": OBJECT,
    "securityContext": OBJECT,
    "nodeSelector": STRING_MAP,
    "tolerations": list_of(OBJECT),
    "affinity": OBJECT,
    "topologySpreadConstraints": list_of(OBJECT),
    "priorityClassName": STRING,
    "terminationGracePeriodSeconds": integer(0),
    "startupProbe": PROBE,
    "livenessProbe": PROBE,
    "readinessProbe": PROBE,
}
POD_SETTINGS |= {
    key: or_null(schema) for key, schema in POD_SETTINGS.items() if key not in ("image", "logLevel")
}
POD = {key: {"$ref": f"#/definitions/{key}"} for key in POD_SETTINGS}
APPENDED = "secretMounts env envFrom extraVolumes extraVolumeMounts sidecars initContainers"
# Helm removes a key that is set to null, and the templates read these.
REQUIRED = (
    "config image init serviceAccount podDisruptionBudget networkPolicy podMonitor prometheusRule "
    "dashboard kafkaUser"
)
DEPLOYMENT = {
    "deploymentAnnotations": STRING_MAP,
    "strategy": section(
        type=one_of("RollingUpdate", "Recreate"),
        rollingUpdate=section(maxSurge=PODS, maxUnavailable=PODS),
    ),
}
# `--set` reads a word of digits as a number.
WORD = {"type": ["string", "integer"]}
# An image of the user's has no default tag.
OWN_IMAGE = IMAGE | {
    "required": ["repository"],
    "anyOf": [{"required": ["tag"]}, {"required": ["digest"]}],
}
OPERATIONS = (
    "All Alter AlterConfigs ClusterAction Create Delete Describe DescribeConfigs IdempotentWrite "
    "Read Write"
)
STRIMZI_ACL = section(
    ["resource", "operations"],
    resource=section(
        ["type"],
        type=one_of("topic", "group", "cluster", "transactionalId"),
        name=NAME,
        patternType=one_of("literal", "prefix"),
    ),
    operations=list_of(one_of(*OPERATIONS.split())),
    host=NAME,
    type=one_of("allow", "deny"),
)


def values_schema():
    """Return the schema of the chart's values, with bridge's own schema under `config`."""
    config = config_schema()
    draft = config.pop("$schema")
    values = section(
        REQUIRED.split(),
        # The default, an empty mapping, has to pass `helm lint`; a template refuses to render it.
        config={"type": "object", "if": {"minProperties": 1}, "then": config},
        schemas={
            "type": "object",
            "propertyNames": {"pattern": "^[-._a-zA-Z0-9]+$"},
            "additionalProperties": {"type": ["string", "object"]},
        },
        nameOverride=STRING,
        fullnameOverride=STRING,
        commonLabels=STRING_MAP,
        openshift=BOOLEAN,
        **POD,
        **DEPLOYMENT,
        journals=by_name(section(**{key: POD[key] for key in APPENDED.split()})),
        relay=section(replicas=or_null(integer(0)), **POD, **DEPLOYMENT),
        projections=by_name(
            section(
                ["target", "image"],
                target={"type": "string", "pattern": "^[^:]+:[^:]+$"},
                replicas=or_null(integer(0)),
                **POD | {"image": OWN_IMAGE},
                **DEPLOYMENT,
            )
        ),
        init=section(
            enabled=BOOLEAN,
            activeDeadlineSeconds=integer(1),
            backoffLimit=integer(0),
            journals=by_name(section(enabled=BOOLEAN, urlFile=NAME, relayRole=NAME)),
            **POD,
        ),
        test=section(**POD),
        maintenance=section(
            args={"type": ["string", "array"], "items": WORD},
            id={"type": "string", "pattern": "^([a-z0-9]([-a-z0-9]*[a-z0-9])?)?$"},
            journal=WORD,
            asOwner=BOOLEAN,
            projection=WORD,
            activeDeadlineSeconds=integer(1),
            **POD,
        ),
        serviceAccount=section(create=BOOLEAN, name=STRING, annotations=STRING_MAP),
        podDisruptionBudget=section(enabled=BOOLEAN, maxUnavailable=PODS),
        networkPolicy=section(enabled=BOOLEAN, ingressFrom=list_of(OBJECT), egress=list_of(OBJECT)),
        podMonitor=section(
            enabled=BOOLEAN,
            labels=STRING_MAP,
            interval=STRING,
            scrapeTimeout=STRING,
            relabelings=list_of(OBJECT),
            metricRelabelings=list_of(OBJECT),
        ),
        prometheusRule=section(
            enabled=BOOLEAN,
            labels=STRING_MAP,
            alertLabels=STRING_MAP,
            disabled=list_of(NAME),
            runbookBaseUrl=STRING,
        ),
        dashboard=section(enabled=BOOLEAN, labels=STRING_MAP, annotations=STRING_MAP),
        kafkaUser=section(
            enabled=BOOLEAN,
            apiVersion=one_of("kafka.strimzi.io/v1", "kafka.strimzi.io/v1beta2"),
            cluster=STRING,
            name=STRING,
            authentication=one_of("scram-sha-512", "tls"),
            secretName=STRING,
            acls=list_of(STRIMZI_ACL),
        ),
        extraObjects=list_of({"type": ["object", "string"]}),
        # A parent chart sets these two on its dependencies.
        enabled=BOOLEAN,
        **{"global": OBJECT},
    )
    comment = "Generated by `make chart-schema`; do not edit."
    return {"$schema": draft, "$comment": comment, **values, "definitions": POD_SETTINGS}


if __name__ == "__main__":
    SCHEMA_FILE.write_text(json.dumps(values_schema(), indent=2) + "\n")
