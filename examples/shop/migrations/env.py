"""Alembic's environment. The two filters keep autogenerate from dropping bridge's tables."""

import os

from alembic import context
from models import Base
from sqlalchemy import NullPool, create_engine

from bridge.alembic import include_name, include_object

with create_engine(os.environ["DATABASE_URL"], poolclass=NullPool).connect() as connection:
    context.configure(
        connection=connection,
        target_metadata=Base.metadata,
        include_name=include_name,
        include_object=include_object,
    )
    with context.begin_transaction():
        context.run_migrations()
