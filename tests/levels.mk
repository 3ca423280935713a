# The three levels of tests: `test`, `ci` and `release-check`. The Makefile includes this file.

.PHONY: test test-long test-build ci release-check $(addprefix long-,processes simulation lint) \
    $(addprefix release-,dev browser timing shipped speed)

# Returns a nextest filter for the tests whose names begin with one of these words.
space := $(subst ,, )
named = test(/^($(subst $(space),|,$(strip $(1))))/)

# The tests on real processes that `make test` runs: README, the tutorial and each feature's main
# path. `tests/tidy` checks that these names exist.
MAIN_PATHS := \
    backups::backups_that_start_together \
    bad_input::statements::excessive_nesting \
    batches::prepared_statements_and_texts \
    changes::each_kind_of_write \
    clients::the_python_driver_passes \
    clients::the_scylla_driver_carries \
    clones::a_clone_runs \
    conditional::locks::a_lock_has_one_holder \
    conditional::statements::every_coordinator_executes \
    consistency::with_one_of_three_down \
    formation::first::a_node_after_the_first_keyspace \
    handoff::read_repair::a_stale_replica \
    handoff::stand_ins::with_two_of_three \
    indexes::applications::the_searches \
    indexes::vectors::the_nearest_rows \
    lww::ttl::only_the_cells \
    merge::concurrent::writes_on_both_sides \
    python_package::rows_are_merged \
    reference::cli::the_command_line_page \
    restarts::imported_rows_survive \
    security::driver::the_driver_logs_in \
    shell::materialized_views::a_view \
    shell::operators::only_an_unoptimized \
    shell::transcripts::merge_tables_and_counters \
    shell::transcripts::siblings_are_marked \
    shell::tutorial::the_readme \
    shell::tutorial::the_tutorial \
    sql::language_scripts_pass_on_siblings \
    sql::scripts_return \
    tables::after_truncate \
    transactions::statements::every_coordinator_transfers \
    typed_rows::siblings_are_read \
    undo::dropped::each_statement_is_undone \
    undo::page::a_backup_returns

# CI runs this one of the upgrade tests.
ROLLING_UPGRADE := \
    upgrade::rolling::an_older_cluster_is_refused

# The model checks and the costliest unit tests are left to CI.
MODELS := \
    claim:: \
    copy::input::tests::an_unclosed_quote \
    input::tests::an_unterminated_statement \
    membership::gossip::dead_nodes:: \
    register::tests::(forming|random|reforming|replacing|steady):: \
    replica::index::tests:: \
    replica::read::(seek::)?tests:: \
    store::index::vector_cache:: \
    store::rocks::(checkpoint::fetched|partition_filter|table_format|visibility):: \
    store::(rocks|simulated)::tests::suite::the_whole_store \
    store::salvage:: \
    tests::(indexes::equivalence|row_ranges):: \
    upkeep::anti_entropy::tests::journal:: \
    version::contested::

SHORT := (kind(lib) and not $(call named,$(MODELS))) or binary(/^(starling|changelog|tidy)$$/) \
    or (binary(=cluster) and $(call named,$(MAIN_PATHS))) \
    or (binary(=sim) and test(/^a_few_seeds/))

# These are left to `make release-check`.
BROWSER := console::(the_page|a_page|statistics|totals|views)
ON_SHIPPED := binary(=long) and $(call named,containers:: timing::containers:: install::)
TIMING := binary(=long) and test(/^timing::/) and not ($(ON_SHIPPED))
ON_QUICK := binary(=long) and $(call named,$(BROWSER) python_install:: upgrade::) \
    and not $(call named,$(ROLLING_UPGRADE))
LONG := not (($(SHORT)) or ($(ON_SHIPPED)) or ($(TIMING)) or ($(ON_QUICK)) or test(/^life::every/))

# The release check compares the CPU time of requests with this release.
LAST_RELEASE := $(RELEASES)/starling-fc93f215.zst

# Host ids and the other random choices of tests are the same in each run.
test test-long cluster: export TEST_SEED ?= 20261

ifeq ($(BUILD),dev)
# Without optimization, the property tests would take half of the time. CI runs all their cases.
test: export PROPTEST_CASES ?= 16
endif

NEXTEST_RUN := cargo nextest run --config .cargo/attempts.toml
SUBMAKE := make --no-print-directory

test: test-deps ## runs the unit tests, a few seeds, and each feature's main path on real processes
	@echo 'CI runs more tests: `make ci`.'
	@runnable=$$(tests/runnable); \
	    tests/stage 'short tests' $(NEXTEST_RUN) $(FLAGS) --profile quick --lib $(PROGRAM) \
	        --test cluster --test sim --test tidy -E "$$runnable"' and ($(SHORT))'

ci: ## runs `test` and `test-long` in the optimized build
	@tests/stage 'CI in all' $(SUBMAKE) BUILD=release test-build test test-long

test-build: test-deps
	@tests/stage build cargo build $(QUICK) --bins --examples --tests

# Tests on real processes often wait, so other checks use the idle time.
test-long: long-deps test-build ## runs the lints, the models and the other tests of CI; needs root
	@runnable=$$(tests/runnable long); RUNNABLE=$$runnable \
	    tests/stage 'long checks' $(SUBMAKE) --keep-going --jobs --output-sync \
	        long-processes long-simulation long-lint

# With `+`, make does not hold back the output.
long-processes:
	+@tests/stage 'long tests' $(NEXTEST_RUN) $(QUICK) --tests --profile long \
	    -E "$$RUNNABLE"' and $(LONG) and not binary(=sim)'

long-simulation:
	@tests/stage 'simulation, in idle time' \
	    nice -n 19 $(NEXTEST_RUN) $(QUICK) --test sim -E '$(LONG)'

# The doc tests come first, because clippy holds a lock that the other tests need to start.
long-lint:
	@tests/stage 'doc tests, in idle time' nice -n 19 cargo test $(QUICK) --doc
	@tests/stage 'lint, in idle time' nice -n 19 $(SUBMAKE) lint
	@tests/stage 'site, in idle time' nice -n 19 $(SUBMAKE) site

release-check: deps ## runs CI without retries and with a fresh seed, and all other tests; needs root
	@export RETRIES=0 TEST_SEED=$${TEST_SEED:-$$RANDOM$$RANDOM} MAY_LACK=$${MAY_LACK-ipv6}; \
	    RUNNABLE=$$(tests/runnable all); export RUNNABLE; \
	    tests/stage "release check with TEST_SEED=$$TEST_SEED" $(SUBMAKE) --keep-going \
	        ci release-dev release-browser release-timing release-shipped release-speed

# README's two commands, as in a new clone. The playground gets its own directory and addresses.
release-dev:
	@home=$$(mktemp -d); trap 'rm -rf "$$home"' EXIT; \
	    tests/stage 'playground in dev' $(SUBMAKE) BUILD=dev playground \
	        PLAYGROUND="--dir $$home --listen 127.0.78.1 -e 'SELECT key FROM system.local'"
	@tests/stage 'test in dev' $(SUBMAKE) BUILD=dev test

release-browser:
	@tests/stage 'browser, drivers and upgrades' $(NEXTEST_RUN) $(QUICK) --test long \
	    --profile long -E "$$RUNNABLE"' and $(ON_QUICK)'

release-timing:
	@tests/stage timing $(NEXTEST_RUN) $(QUICK) --test long --profile timing \
	    -E "$$RUNNABLE"' and $(TIMING)'

release-shipped:
	@rm -f $(SHIPPED)
	@tests/stage 'shipped build' $(SUBMAKE) shipped PGO=1
	@TESTED_PROGRAM=$(abspath $(SHIPPED)) LIFE_S=$(or $(LIFE_S),1800) \
	    tests/stage 'containers, packages and life' $(NEXTEST_RUN) $(QUICK) --test long \
	        --profile prove -E "$$RUNNABLE"' and (($(ON_SHIPPED)) or test(/^life::every/))'

# This measures the program that `release-shipped` has built.
release-speed:
ifeq ($(wildcard $(LAST_RELEASE)),)
	@tests/skip releases 'the comparison of CPU time' 'RELEASES has no $(notdir $(LAST_RELEASE))'
else
	@zstd -dqf $(LAST_RELEASE) -o $(TARGET)/baseline && chmod +x $(TARGET)/baseline
	@BASELINE=$(abspath $(TARGET)/baseline) tests/stage 'CPU time' $(SUBMAKE) --old-file=shipped bench
endif
