# The proofs: tests at full size, which take from minutes to hours. The Makefile includes this file.

.PHONY: prove proofs $(addprefix prove-,life growth engine scale overload size power \
    image kubernetes install examples)

# Each proof is a file with its figures. It is kept until the program changes.
PROVED := $(TARGET)/prove
SIM := $(PROVED)/sim
# The seeds from 1000001 test conditional statements, those from 2000001 secondary indexes,
# and the next millions the change stream, rolled-back disks, time series, views, copies,
# pauses, sick disks, clocks and statements without a context. Those from 13000001 restore to a
# time, and those from 15000001 test transactions.
SIM_FIRST := $(shell seq 1 500 9501; \
    for m in $$(seq 11) 13 15; do seq $${m}000001 500 $${m}009501; done)
SIM_PROOFS := $(PROVED)/sim-planted.txt $(SIM_FIRST:%=$(PROVED)/sim-from-%.txt)
NODE_PROOFS := $(patsubst %,$(PROVED)/%.txt,repair network power copy growth merge counters conditional changes)

prove: deps ## runs the proofs, which take hours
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
