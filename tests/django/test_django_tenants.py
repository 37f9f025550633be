"""The manual's handler for django-tenants counts each event once, in its tenant's schema."""

import os
import subprocess
import sys
from pathlib import Path

from tests.django.settings import database_settings
from tests.projections.stores.databases import run_sql

_ROOT = Path(__file__).parents[2]

_SETTINGS = """
DATABASES = {{"default": {database}}}
SHARED_APPS = ["django_tenants", "django.contrib.contenttypes", "tenancy", "bridge.django"]
TENANT_APPS = ["bridge.django", "shop"]
INSTALLED_APPS = [*SHARED_APPS, "shop"]
DATABASE_ROUTERS = ["django_tenants.routers.TenantSyncRouter"]
TENANT_MODEL, TENANT_DOMAIN_MODEL = "tenancy.Client", "tenancy.Domain"
"""

_TENANCY = """
from django_tenants.models import DomainMixin, TenantMixin
class Client(TenantMixin): ...
class Domain(DomainMixin): ...
"""

_SHOP = """
from django.db import models
class Customer(models.Model):
    name = models.TextField()
    spent_cents = models.IntegerField(default=0)
"""

_PROGRAM = """
import asyncio, dataclasses, django
django.setup()
from django.core.management import call_command
from bridge.django import DjangoStore
from shop.models import Customer
from tenancy.models import Client
from tests.projections.stores.test_tenants import work_beside_a_peer

call_command("makemigrations", "tenancy", "shop")
call_command("migrate")
for name in ("acme", "beta"):
    Client(schema_name=name).save()

{manual}

def with_tenant(event, tx):
    metadata = dict(tenant=("acme", "beta")[event.sequence_nr % 2])
    payload = b'{{"customer": "ada", "total_cents": 1}}'
    count_order(dataclasses.replace(event, metadata=metadata, payload=payload), tx)

asyncio.run(work_beside_a_peer(with_tenant, DjangoStore()))
"""


def test_each_tenant_counts_its_own_events(database_url, tmp_path):
    section = (_ROOT / "docs/django.md").read_text().partition("## A schema per tenant")[2]
    database = database_settings(database_url, ENGINE="django_tenants.postgresql_backend")
    files = {
        "settings.py": _SETTINGS.format(database=database),
        "tenancy/models.py": _TENANCY,
        "shop/models.py": _SHOP,
        "main.py": _PROGRAM.format(manual=section.split("```")[1].removeprefix("python")),
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    environment = os.environ | {"DJANGO_SETTINGS_MODULE": "settings", "PYTHONPATH": str(_ROOT)}
    subprocess.run([sys.executable, "main.py"], cwd=tmp_path, env=environment, check=True)
    for name in ("acme", "beta"):
        assert run_sql(database_url, f"SELECT spent_cents FROM {name}.shop_customer") == [(5,)]
        assert run_sql(database_url, f"SELECT * FROM {name}.bridge_projection_offsets") == []
