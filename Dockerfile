# Prism in a container. `docker build -t prism .`, then see docs/install.md for how to start it.
#
# Tasks and sandboxes see the programs of this image: add what yours need with `FROM prism` and a line of apt-get.

# An image that has both programs in /out/bin, in place of building them here.
ARG PROGRAMS=build
ARG BASE=debian:13-slim

FROM rust:1.95-trixie AS build
COPY . /prism
RUN cargo install --locked --path /prism --root /out

FROM ${PROGRAMS} AS programs

FROM ${BASE}
RUN command -v python3 || { apt-get update && apt-get install -y --no-install-recommends python3 && rm -rf /var/lib/apt/lists/*; }
COPY --from=programs /out/bin/ /usr/bin/
# A volume, because no overlay, which sandboxes are made of, can lie on the container's own. It is for whichever account the container runs as.
RUN install -d -m 1777 /var/lib/prism
ENV XDG_STATE_HOME=/var/lib
VOLUME /var/lib/prism
# The API, and where other machines join.
EXPOSE 8008 4200
# In a file, above which variables and flags count.
RUN mkdir -p /etc/prism && printf '%s\n' 'bootstrap = true' 'api = "0.0.0.0:8008"' 'serf = "0.0.0.0:4200"' > /etc/prism/prism.toml
ENTRYPOINT ["/bin/sh", "-c", "PRISM_CONFIG=${PRISM_CONFIG:-/etc/prism/prism.toml} exec /usr/bin/prismd \"$@\"", "prismd"]
