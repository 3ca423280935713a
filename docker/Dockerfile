# An image with the `starling` program and the few libraries that it needs. It has no shell and no
# compiler, and does not run as root.
#
#   docker build -f docker/Dockerfile -t starling .
#
# BUILD_IMAGE must have Rust 1.95 on Debian 12. Only its libraries reach the final image.
ARG BUILD_IMAGE=rust:1.95-slim-bookworm

# Copy only the manifests, so that a changed source file does not rebuild the dependencies.
FROM ${BUILD_IMAGE} AS manifests
COPY . /all
RUN cd /all && mkdir /manifests \
    && find . -name Cargo.toml -not -path './target/*' -exec cp --parents {} /manifests ';' \
    && cp --parents Cargo.lock .cargo/* docker/without-sources package/check-memory /manifests

FROM ${BUILD_IMAGE} AS build
ARG MEMORY_CHECK=
COPY package/check-memory /usr/local/bin/
RUN check-memory shipped
RUN apt-get update \
    && apt-get install --yes --no-install-recommends ca-certificates g++ libclang-dev make \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /build
COPY --from=manifests /manifests .
RUN docker/without-sources cargo build --release --locked --bin starling
COPY . .
ARG COMMIT=
RUN STARLING_COMMIT=$COMMIT cargo build --release --locked --bin starling \
    && package/check-shipped target/release/starling \
    && docker/root target/release/starling /image

# The final stage. `make image` reuses it for a program that was built outside Docker.
FROM scratch
COPY --from=build /image/system /
# /data and /backups. A new volume that is mounted there inherits their owner.
COPY --from=build --chown=10001:10001 /image/own /
ENV STARLING_NODE__DATA_DIR=/data \
    STARLING_LISTEN__ADDRESS=0.0.0.0 \
    HOME=/data \
    TERM=xterm-256color
USER 10001:10001
VOLUME /data
WORKDIR /data
# The CQL, internode and admin ports.
EXPOSE 9042 7000 7080
HEALTHCHECK --interval=5s --timeout=5s --start-period=30s --retries=3 \
    CMD ["/starling", "status", "--ready"]
ENTRYPOINT ["/starling"]
CMD ["serve"]
