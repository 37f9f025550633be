"""Tests of the Django app. This package is also their Django project, and its only app."""
