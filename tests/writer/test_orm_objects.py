"""An ORM object that a commit has expired is not stored as `{}` in silence."""

from decimal import Decimal

import pytest
from pydantic import BaseModel, ValidationError
from sqlmodel import Field, Session, SQLModel, create_engine

from bridge.writer import InvalidEventError
from bridge.writer.models import codec_of
from tests.logs.capture import capture_logs
from tests.writer.test_values import stored


class Parcel(SQLModel, table=True):
    id: int = Field(primary_key=True)


class Price(SQLModel, table=True):
    amount: Decimal = Field(primary_key=True)


class Shipped(BaseModel):
    parcel: Parcel


@pytest.fixture
def session():
    engine = create_engine("sqlite://")
    SQLModel.metadata.create_all(engine)
    with Session(engine) as session:
        yield session
    engine.dispose()


@pytest.fixture
def expired(session):
    session.add(parcel := Parcel(id=7))
    session.commit()
    return parcel


def test_it_is_loaded_again(expired):
    with capture_logs() as logs:
        assert stored(expired) == '{"id":7}'
    assert not logs


def test_without_its_session_it_is_refused(session, expired):
    session.close()
    with pytest.raises(InvalidEventError, match="this Parcel has expired"):
        stored(expired)


def test_inside_another_model_it_is_refused(expired):
    with pytest.raises(InvalidEventError, match=r"parcel\.id is left out, because the ORM has not"):
        stored(Shipped(parcel=expired))


def test_a_handler_gets_a_tables_fields_with_their_types():
    parse = codec_of(Price).parse
    assert parse(stored(Price(amount=Decimal("19.90"))).encode()).amount == Decimal("19.90")
    for payload in (b"{}", b"no JSON"):
        with pytest.raises(ValidationError):
            parse(payload)
