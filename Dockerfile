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
VOLUME /var/lib/prism
# The API, and where other machines join.
EXPOSE 8008 4200
COPY packaging/container.toml packaging/container-ipv6.toml packaging/container-entrypoint /usr/share/prism/
# They have the modes of the checkout.
RUN chmod -R a+rX /usr/share/prism
ENTRYPOINT ["/bin/sh", "/usr/share/prism/container-entrypoint"]
