"""Records every call of the handler, so that a repeated or missing event shows."""

import os

from sqlalchemy import text

from bridge.projections import Projection, SqlStore


async def record(event, tx):
    await tx.execute(
        text("INSERT INTO applied (entity, sequence_nr) VALUES (:entity, :number)"),
        {"entity": event.persistence_id, "number": event.sequence_nr},
    )


store = SqlStore(os.environ["READ_MODEL_URL"])
applied = Projection("applied", tags=["orders"], handler=record, store=store)
