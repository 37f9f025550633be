"""A pytest plugin: ``--slice 2/3`` runs the second of every three tests."""


def pytest_addoption(parser):
    parser.addoption("--slice", metavar="K/N", required=True, help="run the Kth of every N tests")


def pytest_collection_modifyitems(config, items):
    number, slices = map(int, config.getoption("slice").split("/"))
    items[:] = items[number - 1 :: slices]
