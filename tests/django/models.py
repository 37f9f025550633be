"""Read models. Import this after `tests.django.conftest`, which sets Django up."""

from fractions import Fraction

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


class FractionField(models.TextField):
    def from_db_value(self, value, _expression, _connection):
        return Fraction(value)

    def get_prep_value(self, value):
        return str(value)


class _ByName(models.Manager):
    def get_by_natural_key(self, name):
        return self.get(name=name)


class Owner(models.Model):
    """A model that a dump with natural keys renumbers."""

    name = models.CharField(max_length=50, unique=True)
    deputy = models.ForeignKey("self", models.CASCADE, null=True)

    objects = _ByName()

    def natural_key(self):
        return (self.name,)


class Share(models.Model):
    owner = models.ForeignKey(Owner, models.CASCADE)
    total = models.ForeignKey(Total, models.CASCADE, null=True)
    part = FractionField()
    watchers = models.ManyToManyField(Owner, related_name="+")
