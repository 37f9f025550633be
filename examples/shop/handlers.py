"""The functions that keep `order_summaries` up to date."""

from uuid import UUID

from models import OrderPaid, OrderPlaced, OrderSummary
from sqlalchemy import delete
from sqlalchemy.ext.asyncio import AsyncSession

from bridge.projections import Dispatcher, Event

handler = Dispatcher()


@handler.on
async def placed(order: OrderPlaced, event: Event, session: AsyncSession) -> None:
    session.add(OrderSummary(id=UUID(event.persistence_id), status="placed", **order.model_dump()))


@handler.on
async def paid(_: OrderPaid, event: Event, session: AsyncSession) -> None:
    summary = await session.get_one(OrderSummary, UUID(event.persistence_id))
    summary.status = "paid"


async def clear(session: AsyncSession) -> None:
    await session.execute(delete(OrderSummary))
