# Installs what the build and the tests need. The Makefile includes this file.

.PHONY: build-deps rust test-deps long-deps deps

RUST_MIN := $(shell sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
NEXTEST := 0.9.143
# `llvm-profdata` must have the version of LLVM that `rustc -vV` prints.
LLVM := 22

# $(call apt,PACKAGES) installs the packages that are missing. Without apt, it looks for what each
# provides, and names the missing ones. That is the command of the same name, unless listed here.
ifeq ($(shell command -v apt-get),)
installed = $(or $(provided.$(1)),command -v $(1))
else
installed = dpkg-query -W -f='$${db:Status-Status}' $(1) | grep -x installed
endif
provided.ca-certificates := test -d /etc/ssl/certs
provided.iproute2 := command -v ip
provided.linux-perf := command -v perf
provided.llvm-$(LLVM) := command -v llvm-profdata-$(LLVM)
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
	@package/check-memory quick
	$(call apt,ca-certificates g++ libclang-dev)
	@{ echo 'rustc $(RUST_MIN)'; rustc --version 2>/dev/null; } | sort -CV \
	    || $(MAKE) --no-print-directory rust

rust:
	$(call apt,curl)
	@command -v rustup >/dev/null \
	    || curl --proto '=https' --tlsv1.2 -fsS https://sh.rustup.rs \
	        | sh -s -- -y --profile minimal --default-toolchain $(RUST)
	rustup toolchain install $(RUST) --profile minimal

deps: long-deps ## installs what the build and all tests need
	$(call apt,chromium)

long-deps: test-deps
	$(call apt,iproute2 strace)

test-deps: build-deps
	$(call apt,curl python3-venv zstd)
	@{ cargo clippy --version && cargo fmt --version; } >/dev/null 2>&1 \
	    || rustup component add clippy rustfmt
	@cargo nextest --version >/dev/null 2>&1 \
	    || curl -fsSL --max-time 120 https://get.nexte.st/$(NEXTEST)/$(shell uname -m | sed 's/x86_64/linux/; s/aarch64/linux-arm/') \
	        | tar -xz -C "$$(dirname "$$(command -v cargo)")" \
	    || cargo install --locked cargo-nextest@$(NEXTEST)
