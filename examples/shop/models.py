"""The events, and the read model that is built from them."""

from uuid import UUID

from pydantic import BaseModel, Field
from sqlalchemy import String
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column


class OrderPlaced(BaseModel):
    customer: str = Field(min_length=1, max_length=100, pattern=r"^[^\x00]*$")
    total_cents: int = Field(gt=0, lt=2**31)


class OrderPaid(BaseModel):
    method: str


class Base(DeclarativeBase):
    pass


class OrderSummary(Base):
    __tablename__ = "order_summaries"

    id: Mapped[UUID] = mapped_column(primary_key=True)
    customer: Mapped[str] = mapped_column(String(100))
    total_cents: Mapped[int]
    status: Mapped[str] = mapped_column(String(20))
