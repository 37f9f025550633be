# The container image and the Helm chart. Included by the Makefile.
CHART := helm/journal-bridge
VERSION := $(shell sed -n 's/^version = "\(.*\)"/\1/p' pyproject.toml)

.PHONY: image chart-schema chart-tools test-chart test-cluster

# make image [IMAGE=name:tag] [BASE=python image] [EXTRAS=postgres,mysql] [MYSQLCLIENT=1] [ENGINE=podman]
IMAGE ?= journal-bridge:$(VERSION)
ENGINE ?= $(firstword $(foreach engine,docker podman buildah,$(shell command -v $(engine))))
image:
	@[ -n "$(ENGINE)" ] || { echo 'make image needs docker, podman or buildah' >&2; exit 1; }
	$(ENGINE) build $(BUILD_FLAGS) $(if $(BASE),--build-arg BASE='$(BASE)') \
	  $(if $(EXTRAS),--build-arg EXTRAS='$(EXTRAS)') \
	  $(if $(MYSQLCLIENT),--build-arg MYSQLCLIENT='$(MYSQLCLIENT)') --tag '$(IMAGE)' .

# Regenerates values.schema.json. Run it after a change to the configuration keys or the values.
chart-schema: $(VENV)/.ready
	$(BIN)/python -m tests.chart.values_schema

# Helm 3 and 4, the validators and promtool. The tests find them on PATH.
CHART_TOOLS := $(abspath $(VENV))/chart-tools
chart-tools: setup
	@command -v promtool >/dev/null && command -v prometheus >/dev/null || { set -- prometheus; $(INSTALL); }
	$(BIN)/python -m tests.chart.tools '$(CHART_TOOLS)'

test-chart: chart-tools
	PATH="$(CHART_TOOLS):$$PATH" $(BIN)/pytest -raR --durations 10 -n 2 --dist loadgroup \
	  --reruns 1 --only-rerun ServerStartError tests/chart $(wildcard tests/monitoring)

# The chart and the image on a real one-node Kubernetes. Needs root on Debian 12; not part of CI.
# HELM=helm3 runs it with Helm 3.
test-cluster: chart-tools
	tests/cluster/prepare.sh
	$(BIN)/python -c 'from tests.services.kafka_jars import kafka_jars; kafka_jars()'
	PATH="$(CHART_TOOLS):$$PATH" tests/cluster/with-cluster.sh $(BIN)/pytest -v tests/cluster
