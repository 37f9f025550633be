# What a release consists of, and its proof. Included by the Makefile; see docs/development/releasing.md.
.PHONY: dist release-check

DIST ?= dist
DIST_WORK := .cache/dist
DIST_TOOLS := $(DIST_WORK)/tools/bin
IMAGE_EXTRAS = $(shell sed -n 's/^ARG EXTRAS=//p' Dockerfile)

$(DIST_WORK)/.ready: pyproject.toml | python
	$(PYTHON) -m venv --clear $(DIST_WORK)/tools
	$(DIST_TOOLS)/python -m pip install -q --upgrade 'pip>=25.1'
	$(DIST_TOOLS)/python -m pip install -q --group dist
	touch $@

# The wheel is built from the source archive, which shows that the archive is complete.
# The bill of materials lists what the image installs: the wheel, with the image's extras and versions.
dist: export PATH := $(PATH):$(abspath $(DIST_WORK))/helm/bin
dist: $(DIST_WORK)/.ready
	@command -v helm >/dev/null || micromamba create -q -y -p $(abspath $(DIST_WORK))/helm \
	  --override-channels -c conda-forge kubernetes-helm
	rm -f '$(DIST)'/journal[-_]bridge-*
	$(DIST_TOOLS)/python -m build --outdir '$(DIST)' .
	helm package --destination '$(DIST)' $(CHART)
	$(PYTHON) -m venv --clear --without-pip $(DIST_WORK)/installed
	$(DIST_TOOLS)/python -m pip --python $(DIST_WORK)/installed install -q --no-compile \
	  --constraint constraints.txt \
	  '$(DIST)/journal_bridge-$(VERSION)-py3-none-any.whl[$(IMAGE_EXTRAS)]'
	$(DIST_TOOLS)/cyclonedx-py environment --pyproject pyproject.toml --output-reproducible \
	  --output-file '$(DIST)/journal-bridge-$(VERSION).cdx.json' $(DIST_WORK)/installed
	cd '$(DIST)' && sha256sum journal[-_]bridge-* > SHA256SUMS

# Runs each part that has not passed on the present code. PARTS names others; PARTS=none only prints the table.
release-check: python
	$(PYTHON) -m tests.release $(PARTS)
