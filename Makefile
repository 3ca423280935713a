# CI and people call the same targets.
#
#   make playground       three real nodes and a shell
#   make test             everything that must pass before a change is merged
#   make unit             unit tests with incremental builds; ONLY='test(name)' selects some
#   make cluster          the tests with real processes; ONLY='test(name)' selects some
#   make reference        rewrites the generated parts of docs/reference, and checks the others
#   SEED=7 make sim       one simulated run with its logs and its trace; SEEDS=1000 runs that many
#   make prove            30 000 simulated runs, every planted bug and the long tests; resumable
#   make prove-repair     anti-entropy on three nodes with a million rows each
#   make prove-network    ten minutes of saturated cores, and of faults on five real nodes
#   make prove-copy       COPY of a million rows out and in, with siblings, compared with cqlsh
#   make prove-power      500 power cuts and 100 damaged files; resumable
#   make prove-growth     a million rows go from three nodes to four while clients are timed
#   make prove-conditional  compare-and-set and locks under kills, pauses, cut links and power cuts
#   make prove-soak       30 minutes of expiring, deleted and hot rows, in which nothing may grow
#   make prove-console    load time and CPU cost of the web console, with 20 nodes and 1 000 tables
#   make prove-scale      simulates clusters of 100 and 500 nodes: balance, gossip, metadata, joins
#   make bench            three nodes, compared with raw RocksDB, a raw connection and a secured cluster
#   make bench-indexes    indexed writes, builds, searches and vector searches on three nodes
#   make bench-parts      microbenchmarks of merges, plans, frames and commits
#   make fuzz             every fuzz target for FUZZ_S seconds
#   make image            the image starling:latest, for docker/compose.yaml
#   make docker-test      the container tests; CONTAINER_STARTS=10 starts five nodes ten times
#   make prove-image      builds the image from the sources and starts five nodes of it ten times
#   make prove-kubernetes runs docker/k8s on a local Kubernetes; needs root, see docker/test/kubernetes
#   make package          a tarball and a Debian package, in target/package or OUT=DIRECTORY
#   make package PGO=1    the same with profile-guided optimization; needs llvm-profdata
#   make prove-install    follows the install guide, with cargo and on a fresh Debian; needs root
#   make prove-examples   the manual's Java, Go and benchmark examples; JAVA_DRIVER=DIRECTORY of jars
#   make deny             licences, advisories and sources of the dependencies
#   make deps             installs what a Debian 12 with git, make and curl lacks
#
# Everything uses the release profile, so RocksDB is compiled once.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := playground
.DELETE_ON_ERROR:
.PHONY: playground test unit shipped prove proofs sim cluster reference prove-repair prove-network prove-power prove-copy prove-growth prove-merge prove-counters prove-conditional prove-soak prove-console prove-scale prove-image prove-kubernetes bench bench-indexes bench-parts fuzz package image docker-test prove-install prove-examples deny build deps build-deps

TARGET := $(or $(CARGO_TARGET_DIR),target)
RUST := $(shell sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
NEXTEST := 0.9.143
ONLY ?= all()
SEEDS ?= 100
LOG ?= info
FUZZ_S ?= 60
# The earlier releases' programs and data, for the upgrade tests; see CONTRIBUTING.md.
export RELEASES ?= ../shared/released
SHIPPED := $(TARGET)/shipped/starling
# Only the simulation turns on fault injection. With the other members, most dependencies are reused.
WITHOUT_FAULTS := --release --locked --workspace --exclude starling-sim --bin starling

export PATH := $(or $(CARGO_HOME),$(HOME)/.cargo)/bin:$(PATH)
# Select the toolchain that Cargo.toml names, unless it is already in use.
ifeq ($(findstring rustc $(RUST).,$(shell rustc --version 2>/dev/null)),)
export RUSTUP_TOOLCHAIN := $(RUST)
endif
ifneq ($(shell command -v ccache),)
export CC := ccache gcc
export CXX := ccache g++
endif

playground:
	@if [ -x $(TARGET)/release/starling ]; then \
	    echo '==> Rebuilding what has changed, if anything.'; \
	else \
	    echo '==> Installing missing build tools, then compiling Starling and RocksDB.'; \
	    echo '    This first build takes about 20 minutes on 2 cores, and less on more.'; \
	fi
	@$(MAKE) --no-print-directory build
	@echo '==> Starting three nodes and a shell.'
	$(TARGET)/release/starling playground

# One build for the program, the tests and the examples that they run keeps all cores busy.
test: deps
	cargo fmt --all --check
	cargo clippy --release --locked --workspace --all-targets -- -D warnings
	cargo clippy $(WITHOUT_FAULTS) -- -D warnings
	cargo build --release --locked --workspace --bins --tests --examples
	cargo nextest run --release --locked --workspace --tests --profile ci -E "$$(tests/runnable)"
	cargo test --release --locked --workspace --doc

unit: deps
	cargo nextest run --config .cargo/edit.toml --release --locked --workspace --lib -E '$(ONLY)'

sim: deps
ifdef SEED
	cargo build --release --locked --workspace --bin sim
	$(TARGET)/release/sim --seed $(SEED) --log $(LOG) --trace $(TARGET)/sim-$(SEED).trace
else
	SIM_SEEDS=$(SEEDS) cargo nextest run --release --locked --workspace -E 'package(starling-sim)'
endif

# Each proof is a file with its figures. It is kept until the program changes.
PROVED := $(TARGET)/prove
SIM := $(PROVED)/sim
# The seeds from 1000001 test conditional statements, and those from 2000001 secondary indexes.
SIM_FIRST := $(shell seq 1 500 9501; seq 1000001 500 1009501; seq 2000001 500 2009501)
SIM_PROOFS := $(PROVED)/sim-planted.txt $(SIM_FIRST:%=$(PROVED)/sim-from-%.txt)
NODE_PROOFS := $(PROVED)/repair.txt $(PROVED)/network.txt $(PROVED)/power.txt $(PROVED)/copy.txt $(PROVED)/growth.txt \
    $(PROVED)/merge.txt $(PROVED)/counters.txt $(PROVED)/conditional.txt

prove: deps
	cargo build --release --locked --workspace --bins
	@mkdir -p $(PROVED)
	@outcome=0; $(MAKE) --no-print-directory --keep-going proofs || outcome=$$?; \
	    for proof in $(SIM_PROOFS); do \
	        printf '%-16s %s\n' "$$(basename $$proof .txt)" "$$(cat $$proof 2>/dev/null || echo 'NOT PROVED')"; \
	    done; \
	    for proof in $(NODE_PROOFS); do \
	        printf '%-16s %s\n' "$$(basename $$proof .txt)" "$$(ls $$proof 2>/dev/null || echo 'NOT PROVED')"; \
	    done; exit $$outcome

proofs: $(SIM_PROOFS) $(NODE_PROOFS)

# These proofs run real processes. Each file holds the output of its tests.
$(NODE_PROOFS): $(PROVED)/%.txt: $(TARGET)/release/starling
	$(MAKE) --no-print-directory prove-$* >$@ 2>&1 || { tail -n 50 $@; false; }

# Use a copy: a run starts the program once per seed, and a build could replace it meanwhile.
$(SIM): $(TARGET)/release/sim
	cp --preserve=timestamps $< $@

$(PROVED)/sim-from-%.txt: $(SIM)
	$(SIM) --seeds $*-$$(( $* + 499 )) >$@ || { cat $@; false; }

$(PROVED)/sim-planted.txt: $(SIM)
	for bug in $$($(SIM) --bugs); do \
	    seeds=1-1000; \
	    if grep -Eq "^$$bug [0-9]{7}" tests/sim/planted.txt; then seeds=1000001-1000500; fi; \
	    found=$$($(SIM) --seeds $$seeds --search --planted $$bug | head -n 1) || found='NOT FOUND'; \
	    printf '%s: %s\n' "$$bug" "$$found"; \
	done >$@
	! grep 'NOT FOUND' $@

cluster: deps build
	cargo nextest run --release --locked --workspace --profile cluster -E '($(ONLY)) and '"$$(tests/runnable)"

reference: deps build
	REFERENCE=write cargo nextest run --release --locked --workspace --profile cluster --no-fail-fast \
	    -E 'binary(=cluster) and test(/^(reference::|sql::scripts_return)/)'

prove-repair: deps build
	ANTI_ENTROPY_ROWS=1000000 cargo nextest run --release --locked --workspace --profile cluster \
	    -E 'test(/^anti_entropy::.*one_round/)'

prove-network: deps build
	SATURATION_S=600 CHAOS_S=600 cargo nextest run --release --locked --workspace --profile prove \
	    -E 'test(/^chaos::/) or test(/^failure::saturation/)'

prove-copy: deps build
	COPY_ROWS=1000000 cargo nextest run --release --locked --workspace --profile prove \
	    -E 'test(/^copy::.*(makes_the_same_table_again|rates_are_compared)/)'

prove-growth: deps build
	GROWTH_ROWS=1000000 cargo nextest run --release --locked --workspace --profile prove \
	    -E 'test(/^growth::cost::/)'
	GROWTH_ROWS=1000000 GROWTH_APART=$(or $(GROWTH_APART),/dev/shm) \
	cargo nextest run --release --locked --workspace --profile prove -E 'test(/^growth::cost::a_fourth/)'

prove-merge: deps build
	MERGE_SAVES=10000 cargo nextest run --release --locked --workspace --profile prove \
	    -E 'binary(=cluster) and test(/^merge::sequential::many_saves/)'

prove-counters: deps build
	COUNTER_KILLS=100 cargo nextest run --release --locked --workspace --profile prove \
	    -E 'binary(=cluster) and test(/^merge::kills::/)'

prove-conditional: deps build
	CONDITIONAL_RUNS=3 CONDITIONAL_ROUNDS=3 CONDITIONAL_PAUSE_S=60 \
	cargo nextest run --release --locked --workspace --profile prove \
	    -E 'binary(=cluster) and test(/^conditional::faults::/)'

prove-soak: deps build
	SOAK_S=$(or $(SOAK_S),1800) cargo nextest run --release --locked --workspace --profile prove \
	    --run-ignored only --no-capture -E 'binary(=cluster) and test(/^soak::/)'

# CONSOLE_NODES, CONSOLE_TABLES and CONSOLE_S change the size and the duration.
prove-console: deps build
	cargo nextest run --release --locked --workspace --profile prove \
	    --run-ignored only --no-capture -E 'binary(=cluster) and test(/^page::scale::/)'

# docs/scaling.md has the results.
prove-scale: deps
	cargo build --release --locked --workspace --bin sim
	$(TARGET)/release/sim --balance 100
	$(TARGET)/release/sim --balance 500
	$(TARGET)/release/sim --cluster 100
	cargo nextest run --config .cargo/edit.toml --release --locked --workspace --lib --profile prove \
	    --run-ignored only --no-capture -E 'test(/^upkeep::gossip::tests::scale::/)'

# Results that are older than the program are discarded.
prove-power: deps build
	@mkdir -p $(PROVED)
	@find $(PROVED) \( -name 'power-cuts-*' -o -name corruptions \) \
	    ! -newer $(TARGET)/release/starling -delete
	PROVE=$(abspath $(PROVED)) POWER_CUTS=250 CORRUPTIONS=100 \
	cargo nextest run --release --locked --workspace --profile prove \
	    -E 'test(/^durability::.*(over_power_cuts|damaged_file)/)'
	@cd $(PROVED) && grep -H . power-cuts-* corruptions

# BASELINE=PROGRAM adds another build of Starling to the comparison.
# CASSANDRA=127.0.9.1 CASSANDRA_PIDS=1,2,3 adds a running Cassandra, which is warmed up first.
bench: shipped
	STARLING=$(abspath $(SHIPPED)) cargo bench --profile release --locked --workspace --bench beside

bench-indexes: deps build
	cargo bench --profile release --locked --workspace --bench indexes

bench-parts: build-deps
	cargo bench --profile release --locked --workspace --bench parts

fuzz: deps build
	STATEMENT_FUZZ_S=$(FUZZ_S) \
	    BOLERO_RANDOM_TEST_TIME_MS=$(FUZZ_S)000 BOLERO_RANDOM_ITERATIONS=1000000000 \
	    BOLERO_RANDOM_SEED=$${BOLERO_RANDOM_SEED:-$$RANDOM$$RANDOM} \
	    PROPTEST_RNG_SEED=$${PROPTEST_RNG_SEED:-$$RANDOM$$RANDOM} \
	cargo nextest run --release --locked --workspace --profile fuzz

package: shipped
	STARLING=$(SHIPPED) OUT=$(or $(OUT),$(TARGET)/package) package/build

image: shipped
	docker/image $(SHIPPED) starling:latest

docker-test: deps build
	CONTAINER_STARTS=$(or $(CONTAINER_STARTS),3) cargo nextest run --release --locked --workspace --profile prove \
	    -E 'test(/^containers::/)'

prove-image: deps build
	$(call apt,debootstrap)
	docker/test/sources starling:from-sources
	CONTAINER_IMAGE=starling:from-sources CONTAINER_STARTS=10 \
	cargo nextest run --release --locked --workspace --profile prove -E 'test(/^containers::(five_nodes_are|the_image_is)/)'

prove-kubernetes: image
	$(call apt,busybox-static containernetworking-plugins iproute2 jq openssl)
	docker/test/kubernetes starling:latest docker/test/pods $(SHIPPED)

prove-install: build-deps
	$(call apt,debootstrap systemd-container)
	package/prove $(PROVED)/install

prove-examples: deps build
	@[ -d '$(JAVA_DRIVER)' ] || { echo 'Set JAVA_DRIVER to a directory with the jars of' \
	    'org.apache.cassandra:java-driver-core and its dependencies.'; exit 1; }
	$(call apt,default-jdk-headless golang-go golang-github-gocql-gocql-dev)
	JAVA_DRIVER=$(abspath $(JAVA_DRIVER)) cargo nextest run --release --locked --workspace --profile prove \
	    --run-ignored only -E 'binary(=cluster) and test(/^examples::/)'

deny:
	@cargo deny --version >/dev/null 2>&1 || \
	    { echo 'cargo-deny is missing: cargo install --locked cargo-deny'; exit 1; }
	cargo deny --locked check

build: build-deps
	cargo build --release --locked --workspace --bin starling

# The program for packages and images. PGO=1 adds profile-guided optimization.
shipped: build-deps
	$(if $(PGO),package/optimize $(TARGET),cargo build) $(WITHOUT_FAULTS)
	install -D $(TARGET)/release/starling $(SHIPPED)
	package/check-no-faults $(SHIPPED)

# $(call apt,PACKAGES) installs the packages that are missing.
SUDO := $(shell [ "$$(id -u)" = 0 ] || echo sudo)
define apt
	@lacking=; for package in $(1); do \
	    dpkg-query -W -f='$${db:Status-Status}' $$package 2>/dev/null | grep -qx installed \
	        || lacking+=" $$package"; \
	done; \
	[ -z "$$lacking" ] || { \
	    command -v apt-get >/dev/null || { echo "not a Debian, so install by hand:$$lacking"; exit 1; }; \
	    $(SUDO) apt-get update -qq; \
	    $(SUDO) env DEBIAN_FRONTEND=noninteractive \
	        apt-get install -y -qq --no-install-recommends $$lacking; \
	}
endef

build-deps:
	$(call apt,ca-certificates g++ libclang-dev)
	@rustc --version 2>/dev/null | grep -qF 'rustc $(RUST).' || { \
	    command -v rustup >/dev/null \
	        || curl --proto '=https' --tlsv1.2 -fsS https://sh.rustup.rs \
	            | sh -s -- -y --profile minimal --default-toolchain $(RUST); \
	    rustup toolchain install $(RUST) --profile minimal; \
	}

deps: build-deps
	$(call apt,chromium iproute2 python3-venv strace zstd)
	@{ cargo clippy --version && cargo fmt --version; } >/dev/null 2>&1 \
	    || rustup component add clippy rustfmt
	@cargo nextest --version >/dev/null 2>&1 \
	    || curl -fsSL --max-time 120 https://get.nexte.st/$(NEXTEST)/$(shell uname -m | sed 's/x86_64/linux/; s/aarch64/linux-arm/') \
	        | tar -xz -C "$$(dirname "$$(command -v cargo)")" \
	    || cargo install --locked cargo-nextest@$(NEXTEST)
