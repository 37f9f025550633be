"""Create the read model."""

import sqlalchemy as sa
from alembic import op

revision = "0001"
down_revision = None


def upgrade() -> None:
    op.create_table(
        "order_summaries",
        sa.Column("id", sa.Uuid(), primary_key=True),
        sa.Column("customer", sa.String(100), nullable=False),
        sa.Column("total_cents", sa.Integer(), nullable=False),
        sa.Column("status", sa.String(20), nullable=False),
    )


def downgrade() -> None:
    op.drop_table("order_summaries")
