"""A web shop that appends events, and answers from the read model that it builds from them."""

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from uuid import UUID, uuid4

from fastapi import FastAPI, HTTPException, Request, Response
from fastapi.responses import JSONResponse
from handlers import clear, handler
from models import OrderPaid, OrderPlaced, OrderSummary
from pydantic import BaseModel
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine

from bridge.config import load_config
from bridge.projections import Projection, SqlStore
from bridge.writer import Event, SequenceConflictError, append_async, read_events_async

TAGS = ["orders"]
WAIT_S = 15

engine = create_async_engine(os.environ["DATABASE_URL"])
sessions = async_sessionmaker(engine)
store = SqlStore(os.environ["DATABASE_URL"])
summaries = Projection("order-summaries", TAGS, handler, store, on_reset=clear)


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    config = load_config(Path(__file__).with_name("bridge.yaml"), os.environ)
    async with summaries.running(config, restart=True) as app.state.projection:
        yield
    await engine.dispose()


app = FastAPI(lifespan=lifespan)


class Order(BaseModel, from_attributes=True):
    id: UUID
    customer: str
    total_cents: int
    status: str


@app.post("/orders", status_code=201, response_model=Order)
async def place_order(order: OrderPlaced) -> Order | Response:
    order_id, event = uuid4(), Event(payload=order, tags=TAGS)
    async with sessions.begin() as session:
        last = await append_async(session, order_id, [event], expected_sequence_nr=0)
    return await read_own_write(order_id, last)


@app.post("/orders/{order_id}/payment", response_model=Order)
async def pay_order(order_id: UUID, payment: OrderPaid) -> Order | Response:
    async with sessions.begin() as session:
        history = await read_events_async(session, order_id)  # the read model may lag
        if not history:
            raise HTTPException(404, "no such order")
        if any(event.type == "OrderPaid" for event in history):
            raise HTTPException(409, "the order is already paid")
        events, seen = [Event(payload=payment, tags=TAGS)], history[-1].sequence_nr
        try:
            last = await append_async(session, order_id, events, expected_sequence_nr=seen)
        except SequenceConflictError:
            raise HTTPException(409, "another request has changed the order") from None
    return await read_own_write(order_id, last)


@app.get("/orders/{order_id}")
async def get_order(order_id: UUID) -> Order:
    async with sessions() as session:
        if (summary := await session.get(OrderSummary, order_id)) is None:
            raise HTTPException(404, "no such order")
        return Order.model_validate(summary)


@app.get("/health")
async def health(request: Request) -> Response:
    found = request.app.state.projection.health
    body = {"projection": found.state, "error": found.error and found.error.code}
    return JSONResponse(body, 200 if found.ready else 503)


async def read_own_write(order_id: UUID, sequence_nr: int) -> Order | Response:
    """Answer from the read model. Call it after the commit: no relay sees the event before."""
    try:
        await summaries.wait_for(order_id, sequence_nr, timeout=WAIT_S)
    except TimeoutError:  # the event is stored, and will be applied later
        return JSONResponse({"id": str(order_id)}, 202, {"Location": f"/orders/{order_id}"})
    return await get_order(order_id)
