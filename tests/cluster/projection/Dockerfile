# A user's image for a projection: the project's image plus one module.
ARG BASE
FROM ${BASE}
COPY shop.py .
