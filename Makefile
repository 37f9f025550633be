# docs/development/testing.md describes the test targets. `make test` has to pass before a change goes in, and
# works from nothing on a fresh Debian machine as root.
VENV := .venv
BIN := $(VENV)/bin
# Python and Java come from conda-forge if the machine's are too old, as Debian's are.
TOOLS := $(abspath .cache/tools)
CONDA = micromamba create -q -y --override-channels -c conda-forge -p
export PATH := $(TOOLS)/java/bin:$(PATH)

# The version of .python-version comes first: cassandra-driver has no wheels for a newer one.
# Evaluated at each use, because `python` may just have installed it.
PYTHON_VERSION := $(shell cat .python-version)
PYTHON ?= $(shell for python in python$(PYTHON_VERSION) $(TOOLS)/python/bin/python python3; do \
  $$python -c 'import ensurepip, sys; sys.exit(sys.version_info < (3, 14))' 2>/dev/null \
  && echo $$python && break; done)

# Installs "$$@" where that can be done, else says what is missing.
INSTALL = if [ "$$(id -u)" = 0 ]; then apt-get update -q \
  && DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends --no-upgrade "$$@"; \
  else echo "missing, please install: $$*" >&2; fi

.PHONY: setup python java servers packages upgrade demo quickstart docs lint compiled prepared \
  test-fast test test-extended test-stores test-full test-failover test-versions test-consumers test-mysqlclient \
  test-newest-python simulate chaos soak benchmark

# In parallel: each keeps one core busy.
setup: python
	@$(MAKE) --no-print-directory -j2 packages $(VENV)/.ready

python:
	@[ -n "$(PYTHON)" ] || $(CONDA) $(TOOLS)/python python=$(PYTHON_VERSION) pip \
	  || { echo 'missing, please install: Python $(PYTHON_VERSION), or micromamba' >&2; exit 1; }

# Kafka runs from its jars, which Maven fetches.
java:
	@javac --release 25 --version >/dev/null 2>&1 && command -v mvn >/dev/null \
	  || $(CONDA) $(TOOLS)/java openjdk=25 maven \
	  || echo 'missing, please install: JDK 25 and Maven 3.10, or micromamba' >&2

# The next two install only what is missing, and only as root. Services that the packages start are not used:
# each run starts its own servers.

# What `make test` uses.
servers: java
	@ls /usr/lib/postgresql/*/bin/initdb >/dev/null 2>&1 || command -v initdb >/dev/null || set -- postgresql; \
	PATH="$$PATH:/usr/sbin" command -v mariadbd >/dev/null || set -- "$$@" mariadb-server; \
	command -v curl >/dev/null || set -- "$$@" curl; \
	[ $$# = 0 ] || { $(INSTALL); }
	@command -v pg_repack >/dev/null \
	  || { set -- "postgresql-$$(ls /usr/lib/postgresql 2>/dev/null | sort -n | tail -1)-repack"; $(INSTALL); }

# What the other tiers add: PgBouncer, Percona's toolkit and Chromium.
packages: servers
	@PATH="$$PATH:/usr/sbin" command -v pgbouncer >/dev/null || set -- pgbouncer; \
	command -v pt-table-checksum >/dev/null || set -- "$$@" percona-toolkit; \
	command -v chromium >/dev/null || set -- "$$@" chromium; \
	[ $$# = 0 ] || { $(INSTALL); }

$(VENV)/.made: | python
	[ -x $(BIN)/python ] || $(PYTHON) -m venv $(VENV)
	$(BIN)/python -m pip install -q --upgrade 'pip>=25.1'
	touch $@

WANTED := -e '.[avro,dynamodb,mongodb,mysql,opentelemetry,postgres,s3]' --group dev

# Versions are pinned: warnings fail tests and new rules fail `lint`, so a dependency's next release
# could fail a commit that has passed.
$(VENV)/.ready: $(VENV)/.made pyproject.toml constraints.txt
	$(BIN)/python -m pip install -q $(WANTED) --constraint constraints.txt
	touch $@

# Moves constraints.txt to the newest releases, which are those that users get.
upgrade: $(VENV)/.made
	$(BIN)/python -m pip install -q --upgrade --upgrade-strategy eager $(WANTED) --group docs
	pins=$$($(BIN)/python -m pip freeze --exclude-editable) \
	  && printf '%s\n' '# What the tests run with; written by `make upgrade`.' "$$pins" > constraints.txt

# The package alone: no extras and no test tools.
$(VENV)/.runnable: $(VENV)/.made pyproject.toml constraints.txt
	$(BIN)/python -m pip install -q -e . --constraint constraints.txt
	touch $@

# Compares a timestamp poller with bridge; needs no server.
demo: $(VENV)/.runnable
	$(BIN)/bridge demo

# Runs the main commands once, on a SQLite journal and a temporary broker.
quickstart: python
	@$(MAKE) --no-print-directory -j2 java $(VENV)/.ready
	$(BIN)/python -m examples.quickstart

# The tools of the site alone. It reads the package's source, and does not import it.
$(VENV)/.documenting: $(VENV)/.made pyproject.toml constraints.txt
	$(BIN)/python -m pip install -q --no-compile --group docs --constraint constraints.txt
	touch $@

# Builds the manual into build/site. A broken link, or a page outside the navigation, fails it.
docs: $(VENV)/.documenting
	$(BIN)/mkdocs build --strict

lint: $(VENV)/.ready
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/mypy

# Four workers, because most tests wait for servers. They run in the order and the groups of
# tests/conftest.py: otherwise the longest files, which have few tests, would come last.
# A test is run again (RERUN) only if a server did not start. Ignored folders have own targets.
WORKERS ?= 4
PYTEST = $(BIN)/pytest -raR --durations 25 -n $(WORKERS) --dist loadgroup --no-loadscope-reorder \
  --reruns 1 --only-rerun ServerStartError \
  --ignore tests/chart --ignore tests/monitoring --ignore tests/cluster --ignore tests/versions \
  --ignore tests/consumers

# Tests start the command hundreds of times; under PYTHONDONTWRITEBYTECODE each would recompile it.
compiled: $(VENV)/.ready
	$(BIN)/python -m compileall -q bridge

# In parallel: installing and checking keep only one core busy.
prepared: python
	@$(MAKE) --no-print-directory -j3 servers lint compiled

# Servers and tests create, flush and delete many files, so they keep them in memory if 8 GB are free there and
# programs may run from it. Tests crash processes, never the machine: a disk would show them nothing more.
IN_MEMORY = $(shell findmnt -nbo AVAIL,OPTIONS /dev/shm 2>/dev/null \
  | awk '{ fits = $$1 > 8e9 && !/noexec/ } END { if (fits) print "TMPDIR=/dev/shm" }')

# Properties get the same examples each time, and commands are forked (tests/hostile/launching.py);
# `test-full` draws new examples, and starts an interpreter for each command.
# With bytecode, pytest need not rewrite every test module again in each worker and each tier.
EVERYDAY = $(if $(TMPDIR),,$(IN_MEMORY)) PYTHONDONTWRITEBYTECODE= BRIDGE_TEST_FORK=1 $(PYTEST) --hypothesis-seed 0

test-fast: WORKERS = auto
test-fast: compiled
	$(EVERYDAY) -m 'not (servers or extended or stores or slow)'

# The same tests in a second environment, but for Cassandra's.
NEWEST_PYTHON := python3.15
test-newest-python:
	@$(NEWEST_PYTHON) -V 2>/dev/null || $(CONDA) $(TOOLS)/newest $(NEWEST_PYTHON:python%=python=%) pip
	PATH="$(TOOLS)/newest/bin:$$PATH" PIP_COMPILE=false $(MAKE) --no-print-directory test-fast \
	  WORKERS=$(WORKERS) PYTHON=$(NEWEST_PYTHON) VENV=$(VENV)/$(NEWEST_PYTHON)

# Those tests, and one case on real servers for each guarantee and each task of the manual.
test: prepared
	$(EVERYDAY) -m 'not (extended or stores or slow)'

test-extended: setup
	@$(MAKE) --no-print-directory compiled
	$(EVERYDAY) -m 'extended and not (stores or slow)'

test-stores: setup
	@$(MAKE) --no-print-directory compiled
	$(EVERYDAY) -m 'stores and not slow'

test-full: setup prepared
	$(PYTEST) $(TESTS)

# Changes the primary under load, with real Patroni and with MySQL replicas; prints the longest pauses.
test-failover: setup
	@$(MAKE) --no-print-directory compiled
	$(BIN)/pytest -raP --show-capture=stderr -n 3 --reruns 1 --only-rerun ServerStartError tests/failover

# The oldest and the newest declared servers, Python and libraries; needs micromamba, mamba or conda.
test-versions: setup
	$(BIN)/python -m tests.versions

# examples/consumers on real topics: Flink, Kafka Streams, Quix Streams and FastStream.
test-consumers: setup
	$(BIN)/pytest -ra tests/consumers

# The tests of MariaDB with the other driver, which needs a compiler. The URLs then name it.
test-mysqlclient: setup
	@$(MAKE) --no-print-directory compiled
	@pkg-config --exists libmariadb || { set -- gcc libmariadb-dev pkg-config; $(INSTALL); }
	$(BIN)/python -m pip install -q --upgrade --target $(VENV)/mysqlclient mysqlclient
	BRIDGE_TEST_MYSQLCLIENT=1 PYTHONPATH=$(abspath $(VENV))/mysqlclient \
	  $(PYTEST) -m 'not slow' tests/journals/mysql tests/ops/test_mysql.py

# Simulates SEEDS seeds, on all cores; a failing one prints the command that replays it.
# `make simulate SEED=17` runs one; STEPS, RELAYS, SHARDS, ORDERING, WRITERS … narrow it down.
SEEDS ?= 10000
simulate: $(VENV)/.ready
	SEED='$(SEED)' STEPS='$(STEPS)' RELAYS='$(RELAYS)' SHARDS='$(SHARDS)' PROJECTIONS='$(PROJECTIONS)' \
	ORDERING='$(ORDERING)' HANDLER='$(HANDLER)' WRITERS='$(WRITERS)' ENTITIES='$(ENTITIES)' FAULTS='$(FAULTS)' SEEDS='$(SEEDS)' FIRST='$(FIRST)' $(BIN)/python -m tests.simulation

# Injects faults into real servers and processes for MINUTES with each of three journals, then does a rolling restart.
# `python -m tests.chaos --help` lists further options.
chaos: MINUTES ?= 10
chaos: setup
	$(BIN)/python -m tests.chaos --minutes '$(MINUTES)'

# Writers and random outages for MINUTES. It fails if an event is lost, or if a relay's memory, threads,
# descriptors or connections grow, and draws them in build/soak.svg. Then the clean-up must level off under load.
soak: MINUTES ?= 30
soak: setup
	$(BIN)/python -m tests.soak --minutes '$(MINUTES)' --chart build/soak.svg
	$(BIN)/python -m tests.soak.levels

# Measures bridge beside Debezium, prints the tables of docs/performance.md, and redraws the README's chart.
# `python -m benchmarks --help` lists the options for a partial run.
benchmark: setup
	@$(MAKE) --no-print-directory compiled
	$(BIN)/python -m benchmarks --chart docs/benchmark.svg

include helm.mk
include release.mk
