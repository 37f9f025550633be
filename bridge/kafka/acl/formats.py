"""ACLs as input for the tools that grant them."""

import json
import shlex
from collections.abc import Iterable, Iterator
from itertools import groupby

from bridge.kafka.acl.required import Acl, Resource

__all__ = ["kafka_acls_script", "strimzi_acls"]

_FLAGS = {"group": "--group", "topic": "--topic", "transactionalId": "--transactional-id"}


def kafka_acls_script(acls: Iterable[Acl], bootstrap_servers: str, principal: str) -> str:
    """Return a shell script of ``kafka-acls.sh`` calls, which passes its own arguments to each."""
    lines = [
        "#!/bin/sh",
        "# Arguments go to kafka-acls.sh, for example: --command-config admin.properties",
        "set -e",
    ]
    grant = ["--bootstrap-server", bootstrap_servers, "--add", "--allow-principal", principal]
    for resource, operations in _by_resource(acls):
        words = (
            ["--cluster"] if resource.type == "cluster" else [_FLAGS[resource.type], resource.name]
        )
        if resource.prefixed:
            words += ["--resource-pattern-type", "prefixed"]
        words += [word for operation in operations for word in ("--operation", operation)]
        lines.append(f'kafka-acls.sh {shlex.join(grant)} "$@" \\\n  {shlex.join(words)}')
    return "\n".join(lines)


def strimzi_acls(acls: Iterable[Acl]) -> str:
    """Return a YAML list for ``spec.authorization.acls`` of a KafkaUser."""
    lines = []
    for resource, operations in _by_resource(acls):
        lines += ["- resource:", f"    type: {resource.type}"]
        if resource.type != "cluster":
            lines.append(f"    name: {json.dumps(resource.name)}")
            lines.append(f"    patternType: {'prefix' if resource.prefixed else 'literal'}")
        lines.append(f"  operations: [{', '.join(operations)}]")
    return "\n".join(lines)


def _by_resource(acls: Iterable[Acl]) -> Iterator[tuple[Resource, list[str]]]:
    for resource, group in groupby(sorted(acls), key=lambda acl: acl.resource):
        yield resource, [acl.operation for acl in group]
