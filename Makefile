# CI and people call the same targets. CONTRIBUTING.md lists them.
# Everything uses the release profile, so RocksDB is compiled once.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := playground
.DELETE_ON_ERROR:
.PHONY: playground test test-long test-deps unit shipped prove proofs sim cluster reference prove-repair prove-network prove-power prove-copy prove-import prove-growth prove-merge prove-counters prove-conditional prove-changes prove-backup prove-soak prove-console prove-scale prove-size prove-overload prove-image prove-kubernetes bench bench-indexes bench-changes bench-lanes bench-parts fuzz package image docker-test prove-install prove-examples deny build deps build-deps

TARGET := $(or $(CARGO_TARGET_DIR),target)
RUST := $(shell sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
NEXTEST := 0.9.143
ONLY ?= all()
SEEDS ?= 100
LOG ?= info
FUZZ_S ?= 60
SHIPPED := $(TARGET)/shipped/starling
# Only the simulation turns on fault injection. With the other members, most dependencies are reused.
WITHOUT_FAULTS := --release --locked --workspace --exclude starling-sim --bin starling
QUICK := --config .cargo/quick.toml --release --locked --workspace
EDIT := --config .cargo/edit.toml --release --locked --workspace
# Runs a benchmark that starts the shipped program, and only sends requests itself.
BENCH := cargo bench --config .cargo/quick.toml --profile release --locked --workspace --bench
# Runs tests on real processes.
PROCESSES := cargo nextest run $(QUICK) --test cluster --test long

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
	    echo '    This first build takes about 15 minutes on 2 cores, and less on more.'; \
	fi
	@$(MAKE) --no-print-directory build
	@echo '==> Starting three nodes and a shell.'
	$(TARGET)/release/starling playground

# The patterns `[!l]*` and `l*` divide the test programs between the two commands: cargo cannot
# leave out `long` by name. One build for the programs and the tests keeps all cores busy.
test: test-deps
	cargo fmt --all --check
	cargo build $(QUICK) --bins --examples --test '[!l]*'
	cargo nextest run $(EDIT) --lib --no-fail-fast
	cargo nextest run $(QUICK) --bins --test '[!l]*' --profile quick -E "$$(tests/runnable)"
	@echo 'Left to `make test-long`: clippy, the doc tests, the tests under load and faults, those with'
	@echo 'Docker, a browser or earlier releases, most simulation seeds, and the planted bugs.'

test-long: deps
	cargo clippy --release --locked --workspace --all-targets -- -D warnings
	cargo clippy $(WITHOUT_FAULTS) -- -D warnings
	cargo build $(QUICK) --bins --examples --test 'l*' --test sim
	cargo nextest run $(QUICK) --test 'l*' --test sim --profile long -E "$$(tests/runnable long)"
	cargo test $(QUICK) --doc

unit: test-deps
	cargo nextest run $(EDIT) --lib -E '$(ONLY)'

sim: test-deps
ifdef SEED
	cargo build $(QUICK) --bin sim --test version
	$(TARGET)/release/sim --seed $(SEED) --log $(LOG) --trace $(TARGET)/sim-$(SEED).trace
else
	SIM_SEEDS=$(SEEDS) cargo nextest run $(QUICK) --test sim --success-output immediate
endif

# Each proof is a file with its figures. It is kept until the program changes.
PROVED := $(TARGET)/prove
SIM := $(PROVED)/sim
# The seeds from 1000001 test conditional statements, those from 2000001 secondary indexes, and
# those from 3000001 the change stream.
SIM_FIRST := $(shell seq 1 500 9501; for m in 1 2 3; do seq $${m}000001 500 $${m}009501; done)
SIM_PROOFS := $(PROVED)/sim-planted.txt $(SIM_FIRST:%=$(PROVED)/sim-from-%.txt)
NODE_PROOFS := $(PROVED)/repair.txt $(PROVED)/network.txt $(PROVED)/power.txt $(PROVED)/copy.txt $(PROVED)/growth.txt \
    $(PROVED)/merge.txt $(PROVED)/counters.txt $(PROVED)/conditional.txt $(PROVED)/changes.txt

prove: deps
	cargo build $(QUICK) --bins --test version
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
	    million=$$(sed -En "s/^$$bug ([0-9])[0-9]{6}$$/\1/p" tests/sim/planted.txt); \
	    seeds=1-1000; \
	    if [ -n "$$million" ]; then seeds=$${million}000001-$${million}000500; fi; \
	    found=$$($(SIM) --seeds $$seeds --search --planted $$bug | head -n 1) || found='NOT FOUND'; \
	    printf '%s: %s\n' "$$bug" "$$found"; \
	done >$@
	! grep 'NOT FOUND' $@

cluster: deps build
	$(PROCESSES) --profile cluster -E '($(ONLY)) and '"$$(tests/runnable long)"

reference: test-deps build
	REFERENCE=write $(PROCESSES) --profile cluster --no-fail-fast \
	    -E 'test(/^(reference::|sql::scripts_return)/)'

prove-repair: deps build
	ANTI_ENTROPY_ROWS=1000000 $(PROCESSES) --profile cluster \
	    -E 'test(/^anti_entropy::.*one_round/)'

prove-network: deps build
	SATURATION_S=600 CHAOS_S=600 $(PROCESSES) --profile prove \
	    -E 'test(/^chaos::/) or test(/^failure::saturation/)'

prove-copy: deps build
	COPY_ROWS=1000000 $(PROCESSES) --profile prove \
	    -E 'test(/^copy::.*(makes_the_same_table_again|rates_are_compared)/)'

prove-import: deps build
	IMPORT_ROWS=1000000 $(PROCESSES) --profile prove \
	    -E 'test(/^import::cassandra::/)'

prove-growth: deps build
	GROWTH_ROWS=1000000 $(PROCESSES) --profile prove \
	    -E 'test(/^growth::cost::/)'
	GROWTH_ROWS=1000000 GROWTH_APART=$(or $(GROWTH_APART),/dev/shm) \
	$(PROCESSES) --profile prove -E 'test(/^growth::cost::a_fourth/)'

prove-merge: deps build
	MERGE_SAVES=10000 $(PROCESSES) --profile prove \
	    -E 'test(/^merge::sequential::many_saves/)'

prove-counters: deps build
	COUNTER_KILLS=100 $(PROCESSES) --profile prove \
	    -E 'test(/^counter_kills::/)'

prove-conditional: deps build
	CONDITIONAL_RUNS=3 CONDITIONAL_ROUNDS=3 CONDITIONAL_PAUSE_S=60 \
	$(PROCESSES) --profile prove \
	    -E 'test(/^conditional_faults::/)'

prove-changes: deps build
	CHANGES_WRITES=100000 $(PROCESSES) --profile prove \
	    -E 'binary(=long) and test(/^changes::/)'

# docs/reference/object-storage.md has the results.
prove-backup: deps build
	BACKUP_ROWS=5000000 BACKUP_NODES=1 $(PROCESSES) --profile prove \
	    -E 'test(/^backup::objects::backups_are/)'

prove-soak: deps build
	SOAK_S=$(or $(SOAK_S),1800) $(PROCESSES) --profile prove \
	    --run-ignored only --no-capture -E 'test(/^soak::/)'

# CONSOLE_NODES, CONSOLE_TABLES and CONSOLE_S change the size and the duration.
prove-console: deps build
	$(PROCESSES) --profile prove \
	    --run-ignored only --no-capture -E 'test(/^console::scale::/)'

# docs/scaling.md has the results.
prove-scale: deps
	cargo build $(QUICK) --bin sim --test version
	$(TARGET)/release/sim --balance 100
	$(TARGET)/release/sim --balance 500
	$(TARGET)/release/sim --cluster 100
	cargo nextest run $(EDIT) --lib --profile prove \
	    --run-ignored only --no-capture -E 'test(/^membership::gossip::tests::scale::/)'

# docs/concepts/overload.md has the results. It needs a container engine.
prove-overload: deps build
	for mib in $(or $(OVERLOAD_MIB),512 2048); do \
	    OVERLOAD_MIB=$$mib $(PROCESSES) --profile prove --no-fail-fast \
	        --run-ignored only --no-capture -E 'test(/^overload::/)'; \
	done

# docs/scaling.md has the results. The larger size needs 25 GB of disk.
prove-size: deps build
	PURGED_ROWS=1000000 cargo nextest run $(EDIT) --lib --profile prove \
	    -E 'test(/^upkeep::reclaim::schedule::tests::all_dead_rows/)'
	for rows in $(or $(SIZE_ROWS),2000000 20000000); do \
	    SIZE_ROWS=$$rows $(PROCESSES) --profile prove \
	        --run-ignored only --no-capture -E 'test(/^size::repair/)'; \
	done
	$(PROCESSES) --profile prove --run-ignored only --no-capture -E 'test(/^size::the_disk/)'

# Results that are older than the program are discarded.
prove-power: deps build
	@mkdir -p $(PROVED)
	@find $(PROVED) \( -name 'power-cuts-*' -o -name corruptions \) \
	    ! -newer $(TARGET)/release/starling -delete
	PROVE=$(abspath $(PROVED)) POWER_CUTS=250 CORRUPTIONS=100 \
	$(PROCESSES) --profile prove \
	    -E 'test(/^durability::.*(over_power_cuts|damaged_file)/)'
	@cd $(PROVED) && grep -H . power-cuts-* corruptions

# BASELINE=PROGRAM compares with another build of Starling instead.
# CASSANDRA=127.0.9.1 CASSANDRA_PIDS=1,2,3 adds a running Cassandra, which is warmed up first.
bench: shipped
	STARLING=$(abspath $(SHIPPED)) $(BENCH) beside

bench-indexes: shipped
	$(BENCH) indexes

bench-changes: shipped
	STARLING=$(abspath $(SHIPPED)) $(BENCH) changes

bench-lanes: shipped
	STARLING=$(abspath $(SHIPPED)) $(BENCH) lanes

bench-parts: build-deps
	cargo bench --profile release --locked --workspace --bench parts

fuzz: deps build
	STATEMENT_FUZZ_S=$(FUZZ_S) \
	    BOLERO_RANDOM_TEST_TIME_MS=$(FUZZ_S)000 BOLERO_RANDOM_ITERATIONS=1000000000 \
	    BOLERO_RANDOM_SEED=$${BOLERO_RANDOM_SEED:-$$RANDOM$$RANDOM} \
	    PROPTEST_RNG_SEED=$${PROPTEST_RNG_SEED:-$$RANDOM$$RANDOM} \
	cargo nextest run $(QUICK) --profile fuzz

package: shipped
	STARLING=$(SHIPPED) OUT=$(or $(OUT),$(TARGET)/package) package/build

image: shipped
	docker/image $(SHIPPED) starling:latest

docker-test: deps build
	CONTAINER_STARTS=$(or $(CONTAINER_STARTS),3) $(PROCESSES) --profile prove \
	    -E 'test(/^containers::/)'

prove-image: deps build
	$(call apt,debootstrap)
	docker/test/sources starling:from-sources
	CONTAINER_IMAGE=starling:from-sources CONTAINER_STARTS=10 \
	$(PROCESSES) --profile prove -E 'test(/^containers::(five_nodes_are|the_image_is)/)'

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
	JAVA_DRIVER=$(abspath $(JAVA_DRIVER)) $(PROCESSES) --profile prove \
	    --run-ignored only -E 'test(/^examples::/)'
	JAVA_DRIVER=$(abspath $(JAVA_DRIVER)) PIPELINED_STATEMENTS=100000 $(PROCESSES) --profile prove \
	    --run-ignored all -E 'test(/^pipelined::/)'

deny:
	@cargo deny --version >/dev/null 2>&1 || \
	    { echo 'cargo-deny is missing: cargo install --locked cargo-deny'; exit 1; }
	cargo deny --locked check

# With any test, cargo also enables the features that the tests' dependencies need. Otherwise the
# tests would compile the server again.
build: build-deps
	cargo build $(QUICK) --bin starling --test version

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

deps: test-deps
	$(call apt,chromium iproute2 strace)

test-deps: build-deps
	$(call apt,python3-venv zstd)
	@{ cargo clippy --version && cargo fmt --version; } >/dev/null 2>&1 \
	    || rustup component add clippy rustfmt
	@cargo nextest --version >/dev/null 2>&1 \
	    || curl -fsSL --max-time 120 https://get.nexte.st/$(NEXTEST)/$(shell uname -m | sed 's/x86_64/linux/; s/aarch64/linux-arm/') \
	        | tar -xz -C "$$(dirname "$$(command -v cargo)")" \
	    || cargo install --locked cargo-nextest@$(NEXTEST)
