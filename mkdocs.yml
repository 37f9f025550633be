site_name: bridge
site_description: Publishes the events in a database to Kafka, exactly once and in commit order.
site_dir: build/site
use_directory_urls: false
hooks: [docs/site/hooks.py]
watch: [README.md, bridge]
exclude_docs: |
  /site/*
  !/site/style.css
not_in_nav: |
  /decisions/
  /repository/

theme:
  name: readthedocs
  highlightjs: false # it would load from a CDN; Pygments highlights at build time
  navigation_depth: 2
extra_css: [site/style.css]

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

markdown_extensions:
  - sane_lists
  - pymdownx.superfences
  - pymdownx.highlight:
      noclasses: true
  - toc:
      permalink: "#"
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}} # as on GitHub

plugins:
  - search
  - mkdocstrings:
      handlers:
        python:
          paths: [.]
          options:
            allow_inspection: false
            docstring_options: # one entry of `Args:` may describe several parameters
              warn_missing_types: false
              warn_unknown_params: false
            filters: ["!^_"]
            members_order: source
            merge_init_into_class: true
            separate_signature: true
            show_if_no_docstring: true
            show_signature_annotations: true
            show_source: false

nav:
  - Overview: index.md
  - First steps:
      - how-to/replace-poller.md
      - production-checklist.md
      - guarantees-in-brief.md
      - getting-started.md
      - trigger-or-log.md
      - demo.md
      - glossary.md
  - Concepts:
      - guarantees.md
      - Garantien (deutsch): guarantees.de.md
      - compatibility.md
      - how-it-works.md
      - performance.md
  - Databases:
      - sources/README.md
      - sources/outbox-tables.md
      - sources/layouts.md
      - sources/libraries.md
      - sources/postgresql.md
      - sources/mysql.md
      - sources/sqlite.md
      - sources/other-sql.md
      - sources/cassandra.md
      - sources/dynamodb.md
      - sources/mongodb.md
      - sources/s3.md
      - sources/deleted-events.md
      - sources/managed.md
      - sources/connections.md
      - sources/migrations.md
      - debezium.md
  - Interfaces:
      - writing-events.md
      - records.md
      - formats.md
      - shapes.md
      - compacted-topics.md
      - projections.md
      - handlers.md
      - modelling.md
      - read-models.md
      - django.md
      - how-to/traces.md
  - Operations:
      - operations/deploy.md
      - operations/secure.md
      - operations/topics.md
      - operations/projections.md
      - operations/replay.md
      - operations/erasure.md
      - operations/monitor.md
      - operations/verify.md
      - operations/runbooks.md
      - operations/maintenance.md
      - operations/risks.md
      - operations/failover.md
      - operations/recover.md
      - operations/poller.md
      - how-to/poller-last-id.md
      - operations/cut-over.md
      - operations/upgrade.md
  - Reference:
      - reference/configuration.md
      - reference/cli.md
      - reference/errors.md
      - reference/metrics.md
      - reference/logs.md
      - reference/json-output.md
      - reference/tables.md
      - reference/python.md
  - Python API:
      - api/bridge.writer.md
      - api/bridge.projections.md
      - api/bridge.testing.md
      - api/bridge.errors.md
      - api/bridge.config.md
      - api/bridge.alembic.md
      - api/bridge.django.md
      - api/bridge.opentelemetry.md
  - Development:
      - development/README.md
      - development/internals.md
      - development/testing.md
      - development/simulation.md
      - development/benchmarks.md
      - development/releasing.md
      - repository/CHANGELOG.md
