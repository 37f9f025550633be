"""Usage: writer.py URL N...  Saves a published model once for each N."""

import sys

import django
from django.conf import settings
from django.core.management import call_command
from django.db import connection, models
from psycopg.conninfo import conninfo_to_dict


def main(url, *numbers):
    server = conninfo_to_dict(url)
    database = {key.removeprefix("db").upper(): value for key, value in server.items()}
    settings.configure(
        INSTALLED_APPS=["django_outbox_pattern"],
        DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", **database}},
        DJANGO_OUTBOX_PATTERN={},
    )
    django.setup()
    call_command("migrate", verbosity=0)

    from django_outbox_pattern.decorators import Config, publish  # noqa: PLC0415 - needs the setup

    @publish([Config(destination="/topic/orders", version="v1")])
    class Order(models.Model):
        n = models.IntegerField()

        class Meta:
            app_label = "shop"

    if Order._meta.db_table not in connection.introspection.table_names():
        with connection.schema_editor() as editor:
            editor.create_model(Order)
    for n in numbers:
        Order(id=1, n=int(n)).save()


if __name__ == "__main__":
    main(*sys.argv[1:])
