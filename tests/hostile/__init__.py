"""The hostile run: adversarial concurrent writers, a repeatedly killed relay, and a checker.

It uses only public contracts (tables, commands, topics), so that a bug in the package cannot mask
itself here.
"""
