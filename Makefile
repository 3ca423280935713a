# CI and people call the same targets. `make help` lists them.
# CONTRIBUTING.md describes the builds, and tests/README.md the three levels of tests.

ifneq ($(shell uname -s),Linux)
$(error The server builds only on Linux. On macOS and Windows, run `docker compose up --detach` \
    in docker/; see docs/how-to/containers.md)
endif

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := playground
.DELETE_ON_ERROR:
.PHONY: help playground build shipped package image deny site \
    lint unit cluster reference sim planted fuzz docker-test \
    bench bench-indexes bench-changes bench-lanes bench-ceiling bench-python bench-tail

TARGET := $(or $(CARGO_TARGET_DIR),target)
RUST := $(shell sed -n 's/^channel = "\(.*\)"/\1/p' rust-toolchain.toml)
ONLY ?= all()
SEEDS ?= 100
LOG ?= info
FUZZ_S ?= 60
SHIPPED := $(TARGET)/shipped/starling
QUICK := --config .cargo/quick.toml --release --locked --workspace
# The default features are jemalloc and fault injection. These two builds each name one of them.
DEV := --locked --workspace --no-default-features --features starling-sim/faults
WITHOUT_FAULTS = --release --locked --workspace --no-default-features \
    --features starling/jemalloc $(PROGRAM)
# The playground, the short tests and the unit tests use the optimized build once it exists.
BUILD ?= $(if $(wildcard $(TARGET)/release/starling),release,dev)
FLAGS := $(if $(filter dev,$(BUILD)),$(DEV),$(QUICK))
DIRECTORY := $(if $(filter dev,$(BUILD)),debug,release)
# With `--workspace` and any test, cargo gives the dependencies the features that the tests need.
# All builds therefore share them. `changelog` is the smallest test.
PROGRAM := --bin starling --test changelog
# Runs a benchmark that starts nodes, and only sends requests itself.
BENCH := cargo bench --config .cargo/quick.toml --profile release --locked --workspace --bench
# Runs tests on real processes.
PROCESSES := cargo nextest run $(QUICK) --test cluster --test long
PROOF := $(PROCESSES) --profile prove --no-capture --run-ignored all

export PATH := $(or $(CARGO_HOME),$(HOME)/.cargo)/bin:$(PATH)
# If the default toolchain is the right version under another name, rustup need not download it.
ifneq ($(findstring rustc $(RUST) ,$(shell cd / && rustc --version 2>/dev/null)),)
export RUSTUP_TOOLCHAIN := $(firstword $(shell cd / && rustup show active-toolchain 2>/dev/null))
endif
ifneq ($(shell command -v ccache),)
export CC := ccache gcc
export CXX := ccache g++
endif

include package/deps.mk tests/levels.mk tests/proofs.mk

help:
	@awk -F ':.* ## ' '/^[a-z-]+:.* ## / { printf "  make %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)
	@echo 'tests/README.md has their options, the other benchmarks and the single proofs.'

playground: build-deps ## builds Starling, and starts three nodes and a shell (the default)
	@if [ -x $(TARGET)/$(DIRECTORY)/starling ]; then \
	    echo '==> Rebuilding what has changed, if anything.'; \
	else \
	    echo '==> Compiling Starling and RocksDB. README.md says how long this first build takes.'; \
	fi
	cargo build $(FLAGS) $(PROGRAM)
	@echo '==> Starting three nodes and a shell.'
	$(TARGET)/$(DIRECTORY)/starling playground $(PLAYGROUND)

# Clippy records this directory, and so does not reuse its result for another checkout.
lint: export CLIPPY_CONF_DIR := $(CURDIR)
lint: test-deps ## lints the Rust code, the scripts and the workflows
	cargo fmt --all --check
	tests/lint
	cargo clippy --release --locked --workspace --all-targets -- -D warnings
	cargo clippy $(WITHOUT_FAULTS) -- -D warnings
	RUSTDOCFLAGS='-D warnings -A rustdoc::private_intra_doc_links' \
	    cargo doc $(QUICK) --no-deps --lib --keep-going

# A separate target directory keeps the server's crates out of the driver's API docs.
site: build-deps ## builds the manual with search and the drivers' API docs, and checks its links
	$(call apt,python3-venv)
	cargo doc --locked --no-deps --target-dir $(TARGET)/driver-docs \
	    --package starling-driver --package starling-types --features starling-driver/tls
	package/site/build $(TARGET)/driver-docs/doc $(TARGET)/site

unit: test-deps ## runs unit tests; ONLY='test(NAME)' selects some
	cargo nextest run $(FLAGS) --lib -E '$(ONLY)'

cluster: test-deps build ## runs tests on real processes; ONLY selects some
	$(PROCESSES) --profile cluster -E '($(ONLY)) and '"$$(tests/runnable all)"

reference: test-deps build ## regenerates the reference pages
	REFERENCE=write $(PROCESSES) --profile cluster --no-fail-fast \
	    -E 'test(/^(reference::|sql::scripts_return)/)'

sim: test-deps ## runs the simulation; SEED=7 replays one seed
ifdef SEED
	cargo build $(QUICK) $(PROGRAM) --bin sim
	$(TARGET)/release/sim --seed $(SEED) --log $(LOG) --trace $(TARGET)/sim-$(SEED).trace
else
	SIM_SEEDS=$(SEEDS) cargo nextest run $(QUICK) --test sim --profile prove
endif

planted: build-deps ## renews the seeds of the planted bugs
	cargo build $(QUICK) $(PROGRAM) --bin sim
	$(TARGET)/release/sim --renew tests/sim/planted.txt

# docs/performance.md lists its variables, such as PARTS=mix, BASELINE and CASSANDRA.
bench: shipped ## runs the benchmarks
	STARLING=$(abspath $(SHIPPED)) $(BENCH) beside

bench-indexes bench-python: bench-%: build
	$(BENCH) $*

bench-changes bench-lanes: bench-%: shipped
	STARLING=$(abspath $(SHIPPED)) $(BENCH) $*

bench-ceiling: shipped
	$(call apt,curl linux-perf)
	tests/benches/ceiling $(SHIPPED)

bench-tail: test-deps shipped
	TESTED_PROGRAM=$(abspath $(SHIPPED)) $(PROOF) -E 'test(/^tail::/)'

fuzz: deps build ## fuzzes the decoders and whole statements
	STATEMENT_FUZZ_S=$(FUZZ_S) \
	    BOLERO_RANDOM_TEST_TIME_MS=$(FUZZ_S)000 BOLERO_RANDOM_ITERATIONS=1000000000 \
	    BOLERO_RANDOM_SEED=$${BOLERO_RANDOM_SEED:-$$RANDOM$$RANDOM} \
	    PROPTEST_RNG_SEED=$${PROPTEST_RNG_SEED:-$$RANDOM$$RANDOM} \
	cargo nextest run $(QUICK) --profile fuzz

package: shipped ## builds a tarball and a Debian package
	STARLING=$(SHIPPED) OUT=$(or $(OUT),$(TARGET)/package) package/build

image: shipped ## builds the image starling:latest
	docker/image $(SHIPPED) starling:latest

docker-test: deps build ## runs the container tests
	CONTAINER_STARTS=$(or $(CONTAINER_STARTS),3) $(PROOF) -E 'test(/containers::/)'

deny: ## checks the licenses and advisories of the dependencies
	@cargo deny --version >/dev/null 2>&1 || \
	    { echo 'cargo-deny is missing: cargo install --locked cargo-deny'; exit 1; }
	cargo deny --locked check

build: build-deps ## builds the optimized program, which the playground and the tests then use
	cargo build $(QUICK) $(PROGRAM)

# PGO=1 builds it as releases do, with link-time and profile-guided optimization.
shipped: shipped-memory build-deps ## builds the program for packages and images
ifdef PGO
	$(if $(LLVM_PROFDATA),,$(call apt,llvm-$(LLVM)))
	LLVM_PROFDATA=$(or $(LLVM_PROFDATA),llvm-profdata-$(LLVM)) package/optimize $(TARGET)
else
	cargo build $(WITHOUT_FAULTS)
endif
	install -D $(TARGET)/$(if $(PGO),optimized,release)/starling $(SHIPPED)
	package/check-shipped $(SHIPPED)

.PHONY: shipped-memory
shipped-memory:
	@package/check-memory shipped
