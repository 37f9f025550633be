"""ACLs that are revoked from a running relay and granted again."""

from collections.abc import Callable

import pytest
from confluent_kafka.admin import AclOperation, ResourceType

from tests.integration.administration import Acl, Administrator
from tests.integration.stage import Stage, event_ids, rows
from tests.services import KafkaBroker
from tests.waiting import wait_until

_KINDS: dict[str, Callable[[Stage], Acl]] = {
    "write-tag-topic": lambda s: Acl(ResourceType.TOPIC, s.topic(), AclOperation.WRITE),
    "write-cursors": lambda s: Acl(
        ResourceType.TOPIC, f"{s.app}--orders--cursors", AclOperation.WRITE
    ),
    "transactional-id": lambda s: Acl(
        ResourceType.TRANSACTIONAL_ID, f"{s.app}--orders--0", AclOperation.WRITE
    ),
}


@pytest.mark.parametrize("acl_of", _KINDS.values(), ids=list(_KINDS))
def test_the_relay_waits_while_writes_are_denied_and_then_resumes(
    acl_of: Callable[[Stage], Acl], fragile_stage: Stage, fragile_kafka: KafkaBroker
) -> None:
    administrator = Administrator(fragile_kafka.bootstrap_servers)
    acl = acl_of(fragile_stage)
    before, held = rows("a", 5), rows("a", 300, start=6)
    with fragile_stage.relay() as relay:
        fragile_stage.append(before)
        fragile_stage.wait_for(before)
        administrator.revoke(acl)
        try:
            fragile_stage.append(held)
            wait_until(lambda: '"kafka-acl"' in relay.printed(), 20, "a refusal")
            relay.check_alive()
            assert event_ids(fragile_stage.records()) == [event.id for event in before]
        finally:
            administrator.restore(acl)
        fragile_stage.wait_for(held)
        relay.check_alive()
    fragile_stage.judge()


def test_a_relay_denied_its_group_stands_by_logs_why_and_rejoins(
    fragile_stage: Stage, fragile_kafka: KafkaBroker
) -> None:
    administrator = Administrator(fragile_kafka.bootstrap_servers)
    group = Acl(ResourceType.GROUP, f"{fragile_stage.app}--orders--relay", AclOperation.READ)
    before, held = rows("a", 5), rows("a", 300, start=6)
    with fragile_stage.relay() as relay:
        fragile_stage.append(before)
        fragile_stage.wait_for(before)
        administrator.revoke(group)
        try:
            wait_until(lambda: '"gave_up"' in relay.printed(), 20, "the end of its session")
            wait_until(lambda: "GROUP_AUTHORIZATION_FAILED" in relay.printed(), 20, "a refusal")
            fragile_stage.append(held)
        finally:
            administrator.restore(group)
        fragile_stage.wait_for(held)
        relay.check_alive()
    fragile_stage.judge()
