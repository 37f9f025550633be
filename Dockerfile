# The base must provide Python 3.14 or newer with venv and pip, and glibc.
ARG BASE=python:3.14-slim-trixie
# 1 adds mysqlclient, for URLs that begin with mysql+mysqldb://. It needs a Debian base, and is
# under the GPL, so it is left out by default.
ARG MYSQLCLIENT=0

FROM ${BASE} AS build
# Database drivers to include; see [project.optional-dependencies] in pyproject.toml.
ARG EXTRAS=avro,postgres,mysql,cassandra,django,mongodb,dynamodb,s3,msk,opentelemetry
WORKDIR /src
COPY pyproject.toml constraints.txt README.md LICENSE ./
COPY schemas schemas
COPY bridge bridge
# The constraints select the library versions that the tests ran with.
RUN python -m venv /opt/bridge \
 && /opt/bridge/bin/pip install --quiet --no-cache-dir --constraint constraints.txt ".[${EXTRAS}]"
ARG MYSQLCLIENT
RUN if [ "${MYSQLCLIENT}" = 1 ]; then apt-get update -q \
 && apt-get install -y -q --no-install-recommends gcc libc6-dev libmariadb-dev pkg-config \
 && /opt/bridge/bin/pip install --quiet --no-cache-dir 'mysqlclient>=2.2,<3'; fi

FROM ${BASE}
ARG MYSQLCLIENT
RUN if [ "${MYSQLCLIENT}" = 1 ]; then apt-get update -q \
 && apt-get install -y -q --no-install-recommends libmariadb3 && rm -rf /var/lib/apt/lists/*; fi
LABEL org.opencontainers.image.title="journal-bridge" \
      org.opencontainers.image.description="Relays events from event-sourcing journals to Kafka" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY --from=build /opt/bridge /opt/bridge
# Any uid works, with or without a passwd entry. Only /tmp has to be writable.
ENV PATH=/opt/bridge/bin:$PATH HOME=/tmp PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1
# `journal-bridge project` imports projections from the working directory.
WORKDIR /app
USER 65532:65532
ENTRYPOINT ["journal-bridge"]
CMD ["--help"]
