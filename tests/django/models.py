"""Read models. Import this after `tests.django.conftest`, which sets Django up."""

from django.db import models


class Applied(models.Model):
    """One row for each call of a handler, without a constraint against duplicates."""

    number = models.IntegerField()
    total = models.ForeignKey("Total", models.CASCADE, null=True)


class Total(models.Model):
    name = models.CharField(max_length=50, primary_key=True)
    events = models.IntegerField(default=0)
    amount = models.BigIntegerField(default=0)
    digest = models.CharField(max_length=32, default="")
