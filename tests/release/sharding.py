"""A pytest plugin: ``--shard 2/3`` runs the second of every three tests."""


def pytest_addoption(parser):
    parser.addoption("--shard", metavar="K/N", required=True, help="run the Kth of every N tests")


def pytest_collection_modifyitems(config, items):
    number, shards = map(int, config.getoption("shard").split("/"))
    items[:] = items[number - 1 :: shards]
