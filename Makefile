# CI and people call the same targets. CONTRIBUTING.md lists them.
# Everything uses the release profile, so RocksDB is compiled once.

ifneq ($(shell uname -s),Linux)
$(error The server builds only on Linux. On macOS and Windows, run `docker compose up --detach` \
    in docker/; see docs/how-to/containers.md)
endif

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := playground
.DELETE_ON_ERROR:
.PHONY: playground build shipped package image deny build-deps test-deps deps \
    test test-long test-build lint unit cluster reference sim planted fuzz docker-test \
    bench bench-indexes bench-changes bench-lanes bench-parts prove proofs \
    $(addprefix prove-,life growth scale overload size power image kubernetes install examples)

TARGET := $(or $(CARGO_TARGET_DIR),target)
RUST := $(shell sed -n 's/^channel = "\(.*\)"/\1/p' rust-toolchain.toml)
RUST_MIN := $(shell sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
NEXTEST := 0.9.143
ONLY ?= all()
SEEDS ?= 100
LOG ?= info
FUZZ_S ?= 60
SHIPPED := $(TARGET)/shipped/starling
QUICK := --config .cargo/quick.toml --release --locked --workspace
# With `--workspace` and any test, cargo gives the dependencies the features that the tests need.
# All builds therefore share them. `changelog` is the smallest test.
PROGRAM := --bin starling --test changelog
# The only default feature is the simulation's, which turns on fault injection.
WITHOUT_FAULTS := --release --locked --workspace --no-default-features $(PROGRAM)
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

playground:
	@if [ -x $(TARGET)/release/starling ]; then \
	    echo '==> Rebuilding what has changed, if anything.'; \
	else \
	    echo '==> Installing missing build tools, then compiling Starling and RocksDB.'; \
	    echo '    This first build takes 15 to 35 minutes on 2 cores, and less on more.'; \
	fi
	@$(MAKE) --no-print-directory build
	@echo '==> Starting three nodes and a shell.'
	$(TARGET)/release/starling playground

test: test-build
	@tests/stage format cargo fmt --all --check
	@runnable=$$(tests/runnable); \
	    tests/stage 'quick tests' cargo nextest run $(QUICK) --tests --profile quick -E "$$runnable"
	@echo 'Left to `make test-long`: the lints, the doc tests, the tests under load and faults, those'
	@echo 'with Docker, a browser or earlier releases, most simulation seeds, and the planted bugs.'

# Tests on real processes often wait, so other checks use the idle time. Those of `timing` run alone.
test-long: deps test-build
	@runnable=$$(tests/runnable long); \
	    RUNNABLE=$$runnable $(MAKE) --no-print-directory --keep-going --jobs --output-sync \
	        long-processes long-simulation long-lint; \
	    tests/stage timing cargo nextest run $(QUICK) --test long --profile timing -E "$$runnable"

.PHONY: long-processes long-simulation long-lint
# With `+`, make does not hold back the output.
long-processes:
	+@tests/stage 'long tests' cargo nextest run $(QUICK) --test long --profile long -E "$$RUNNABLE"

long-simulation:
	@tests/stage 'simulation, in idle time' nice -n 19 cargo nextest run $(QUICK) --test sim --profile seeds

# The doc tests come first, because clippy holds a lock that the other tests need to start.
long-lint:
	@tests/stage 'doc tests, in idle time' nice -n 19 cargo test $(QUICK) --doc
	@tests/stage 'lint, in idle time' nice -n 19 make --no-print-directory lint

test-build: test-deps
	@tests/stage build cargo build $(QUICK) --bins --examples --tests

# Clippy records this directory, and so does not reuse its result for another checkout.
lint: export CLIPPY_CONF_DIR := $(CURDIR)
lint: test-deps
	tests/lint
	cargo clippy --release --locked --workspace --all-targets -- -D warnings
	cargo clippy $(WITHOUT_FAULTS) -- -D warnings
	RUSTDOCFLAGS='-D warnings -A rustdoc::private_intra_doc_links' \
	    cargo doc $(QUICK) --no-deps --lib --keep-going

unit: test-deps
	cargo nextest run $(QUICK) --lib -E '$(ONLY)'

cluster: test-deps build
	$(PROCESSES) --profile cluster -E '($(ONLY)) and '"$$(tests/runnable long)"

reference: test-deps build
	REFERENCE=write $(PROCESSES) --profile cluster --no-fail-fast \
	    -E 'test(/^(reference::|sql::scripts_return)/)'

sim: test-deps
ifdef SEED
	cargo build $(QUICK) $(PROGRAM) --bin sim
	$(TARGET)/release/sim --seed $(SEED) --log $(LOG) --trace $(TARGET)/sim-$(SEED).trace
else
	SIM_SEEDS=$(SEEDS) cargo nextest run $(QUICK) --test sim --profile prove
endif

planted: build-deps
	cargo build $(QUICK) $(PROGRAM) --bin sim
	$(TARGET)/release/sim --renew tests/sim/planted.txt

# Each proof is a file with its figures. It is kept until the program changes.
PROVED := $(TARGET)/prove
SIM := $(PROVED)/sim
# The seeds from 1000001 test conditional statements, those from 2000001 secondary indexes,
# and the next millions the change stream, rolled-back disks, time series and views.
SIM_FIRST := $(shell seq 1 500 9501; for m in 1 2 3 4 5 6; do seq $${m}000001 500 $${m}009501; done)
SIM_PROOFS := $(PROVED)/sim-planted.txt $(SIM_FIRST:%=$(PROVED)/sim-from-%.txt)
NODE_PROOFS := $(patsubst %,$(PROVED)/%.txt,repair network power copy growth merge counters conditional changes)

prove: deps
	cargo build $(QUICK) $(PROGRAM) --bin sim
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

$(PROVED)/sim-planted.txt: $(SIM) tests/sim/planted.txt
	$(SIM) --check tests/sim/planted.txt >$@ || { cat $@; false; }

# For `make prove-NAME`: how the names of its tests begin, and then their sizes.
proof.backup := backup::objects::(backups_are|encrypted) BACKUP_ROWS=5000000 BACKUP_NODES=1
proof.changes := changes:: CHANGES_WRITES=100000
proof.conditional := conditional_faults:: CONDITIONAL_RUNS=3 CONDITIONAL_ROUNDS=3 CONDITIONAL_PAUSE_S=60
proof.console := console::scale::
proof.copy := copy::.*(makes_the_same_table_again|rates_are_compared) COPY_ROWS=1000000
proof.counters := counter_kills:: COUNTER_KILLS=100
proof.flink := change_sinks::flink
proof.import := import::cassandra:: IMPORT_ROWS=1000000
proof.merge := merge::sequential::many_saves MERGE_SAVES=10000
proof.network := cart::|failure::saturation|formation::first::five \
    CART_S=25 SATURATION_S=600 FORMATION_ROUNDS=20
proof.repair := anti_entropy::.*one_round|reads::among ANTI_ENTROPY_ROWS=1000000 READS_ROWS=1000000
proof.restarts := restarts::rows_of RESTARTS=$(or $(RESTARTS),1000)
proof.soak := soak:: SOAK_S=$(or $(SOAK_S),1800)
TABLED := $(patsubst proof.%,prove-%,$(filter proof.%,$(.VARIABLES)))

.PHONY: $(TABLED)
$(TABLED): prove-%: deps build
	$(wordlist 2,9,$(proof.$*)) $(PROOF) -E 'test(/^($(firstword $(proof.$*)))/)'

# LIFE_SEED replays a seed.
prove-life: test-deps shipped
	TESTED_PROGRAM=$(abspath $(SHIPPED)) LIFE_S=$(or $(LIFE_S),1800) $(PROOF) -E 'test(/^life::every/)'

prove-growth: deps build
	GROWTH_ROWS=1000000 GROWTH_VICTIMS=3 LOAD_PAUSE_MS=0 $(PROOF) -E 'test(/^growth::/)'
	GROWTH_ROWS=1000000 GROWTH_APART=$(or $(GROWTH_APART),/dev/shm) \
	    $(PROOF) -E 'test(/^growth::cost::a_fourth/)'

.PHONY: prove-engine
prove-engine: build-deps
	ENGINE_SEEDS=$(or $(ENGINE_SEEDS),12) tests/engine-assertions $(QUICK)

prove-scale: test-deps
	cargo build $(QUICK) $(PROGRAM) --bin sim
	$(TARGET)/release/sim --balance 100
	$(TARGET)/release/sim --balance 500
	$(TARGET)/release/sim --cluster 100
	$(PROOF) --lib -E 'test(/^membership::gossip::tests::scale::/)'

# It needs a container engine.
prove-overload: deps build
	for mib in $(or $(OVERLOAD_MIB),512 2048); do \
	    OVERLOAD_MIB=$$mib $(PROOF) --no-fail-fast -E 'binary(=long) and test(/^overload::/)'; \
	done

# The larger size needs 10 GB of disk.
prove-size: deps build
	PURGED_ROWS=1000000 $(PROOF) --lib -E 'test(/^upkeep::reclaim::schedule::tests::all_dead_rows/)'
	for rows in $(or $(SIZE_ROWS),500000 5000000); do \
	    SIZE_ROWS=$$rows $(PROOF) -E 'test(/^size::repair/)'; \
	done
	$(PROOF) -E 'test(/^size::the_disk/)'

# Results that are older than the program are discarded.
prove-power: deps build
	@mkdir -p $(PROVED)
	@find $(PROVED) \( -name 'power-cuts-*' -o -name corruptions \) \
	    ! -newer $(TARGET)/release/starling -delete
	PROVE=$(abspath $(PROVED)) POWER_CUTS=250 CORRUPTIONS=100 DURABILITY_KILLS=20 \
	    $(PROOF) -E 'test(/^durability::.*(kills::|over_power_cuts|damaged_file)/)'
	@cd $(PROVED) && grep -H . power-cuts-* corruptions

# BASELINE=PROGRAM compares with another build of Starling instead.
# CASSANDRA=127.0.9.1 CASSANDRA_PIDS=1,2,3 adds a running Cassandra, which is warmed up first.
bench: shipped
	STARLING=$(abspath $(SHIPPED)) $(BENCH) beside

bench-indexes: build
	$(BENCH) indexes

bench-changes bench-lanes: bench-%: shipped
	STARLING=$(abspath $(SHIPPED)) $(BENCH) $*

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
	CONTAINER_STARTS=$(or $(CONTAINER_STARTS),3) $(PROOF) -E 'test(/containers::/)'

prove-image: deps build
	$(call apt,debootstrap)
	docker/test/sources starling:from-sources
	CONTAINER_IMAGE=starling:from-sources CONTAINER_STARTS=10 \
	    $(PROOF) -E 'test(/containers::(five_nodes_are|the_image_is)/)'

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
	JAVA_DRIVER=$(abspath $(JAVA_DRIVER)) PIPELINED_STATEMENTS=100000 \
	    $(PROOF) -E 'test(/^(examples|pipelined)::/)'

deny:
	@cargo deny --version >/dev/null 2>&1 || \
	    { echo 'cargo-deny is missing: cargo install --locked cargo-deny'; exit 1; }
	cargo deny --locked check

build: build-deps
	cargo build $(QUICK) $(PROGRAM)

# The program for packages and images. PGO=1 adds profile-guided optimization.
shipped: build-deps
	$(if $(PGO),package/optimize $(TARGET),cargo build) $(WITHOUT_FAULTS)
	install -D $(TARGET)/release/starling $(SHIPPED)
	package/check-no-faults $(SHIPPED)

# $(call apt,PACKAGES) installs the packages that are missing. Without apt, it looks for what each
# provides, and names the missing ones. That is the command of the same name, unless listed here.
ifeq ($(shell command -v apt-get),)
installed = $(or $(provided.$(1)),command -v $(1))
else
installed = dpkg-query -W -f='$${db:Status-Status}' $(1) | grep -x installed
endif
provided.ca-certificates := test -d /etc/ssl/certs
provided.iproute2 := command -v ip
provided.python3-venv := python3 -c 'import ensurepip'
provided.libclang-dev := test -n "$$(ls -d \
    {"$${LIBCLANG_PATH:-}",/usr/{,local/}lib*{,/llvm*/{,*/}lib*}}/libclang{,-[0-9]*}.so*)"
SUDO := $(shell [ "$$(id -u)" = 0 ] || echo sudo)
define apt
	@lacking=; \
	$(foreach it,$(1),{ $(call installed,$(it)); } >/dev/null 2>&1 || lacking+=' $(it)';) \
	[ -z "$$lacking" ] || { \
	    command -v apt-get >/dev/null \
	        || { echo "Install the equivalents of these Debian packages:$$lacking"; exit 1; }; \
	    $(SUDO) apt-get update -qq; \
	    $(SUDO) env DEBIAN_FRONTEND=noninteractive \
	        apt-get install -y -qq --no-install-recommends $$lacking; \
	}
endef

build-deps:
	$(call apt,ca-certificates g++ libclang-dev)
	@{ echo 'rustc $(RUST_MIN)'; rustc --version 2>/dev/null; } | sort -CV \
	    || $(MAKE) --no-print-directory rust

.PHONY: rust
rust:
	$(call apt,curl)
	@command -v rustup >/dev/null \
	    || curl --proto '=https' --tlsv1.2 -fsS https://sh.rustup.rs \
	        | sh -s -- -y --profile minimal --default-toolchain $(RUST)
	rustup toolchain install $(RUST) --profile minimal

deps: test-deps
	$(call apt,chromium iproute2 strace)

test-deps: build-deps
	$(call apt,curl python3-venv zstd)
	@{ cargo clippy --version && cargo fmt --version; } >/dev/null 2>&1 \
	    || rustup component add clippy rustfmt
	@cargo nextest --version >/dev/null 2>&1 \
	    || curl -fsSL --max-time 120 https://get.nexte.st/$(NEXTEST)/$(shell uname -m | sed 's/x86_64/linux/; s/aarch64/linux-arm/') \
	        | tar -xz -C "$$(dirname "$$(command -v cargo)")" \
	    || cargo install --locked cargo-nextest@$(NEXTEST)
