"""The only code that knows the tables and triggers of earlier releases.

Readers know one form. They refuse any other, and name `bridge init`, which runs these migrations.
Cursors and the internal topics need none: their codecs read every released schema.
"""
