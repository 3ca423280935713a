# An image with one program, `starling`, and the few libraries that it needs: no shell, no compiler, no root.
#
#   docker build -f docker/Dockerfile -t starling .
#
# BUILD_IMAGE has Rust 1.95 on Debian 12. Nothing else of it is in the image.
ARG BUILD_IMAGE=rust:1.95-slim-bookworm

# The manifests alone, so that a changed source file does not build the dependencies again.
FROM ${BUILD_IMAGE} AS manifests
COPY . /all
RUN cd /all && mkdir /manifests \
    && find . -name Cargo.toml -not -path './target/*' -exec cp --parents {} /manifests ';' \
    && cp --parents Cargo.lock .cargo/* docker/without-sources /manifests

FROM ${BUILD_IMAGE} AS build
RUN apt-get update \
    && apt-get install --yes --no-install-recommends g++ libclang-dev make \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /build
COPY --from=manifests /manifests .
RUN docker/without-sources cargo build --release --locked --bin starling
COPY . .
ARG COMMIT=
RUN STARLING_COMMIT=$COMMIT cargo build --release --locked --bin starling \
    && docker/root target/release/starling /image

# What follows is the image itself: `make image` puts a program into it that was built elsewhere.
FROM scratch
COPY --from=build /image/system /
# The data directory. A volume that is mounted there for the first time takes over its owner.
COPY --from=build --chown=10001:10001 /image/own /
ENV STARLING_NODE__DATA_DIR=/data \
    STARLING_LISTEN__ADDRESS=0.0.0.0 \
    HOME=/data \
    TERM=xterm-256color
USER 10001:10001
VOLUME /data
WORKDIR /data
# Clients, other nodes, operators.
EXPOSE 9042 7000 7080
HEALTHCHECK --interval=5s --timeout=5s --start-period=30s --retries=3 \
    CMD ["/starling", "status", "--ready"]
ENTRYPOINT ["/starling"]
CMD ["serve"]
