"""The read model."""

from django.db import models


class Customer(models.Model):
    name = models.CharField(max_length=100, primary_key=True)
    orders = models.PositiveIntegerField(default=0)
    spent_cents = models.PositiveBigIntegerField(default=0)
