# `make run` and `make test` need only Python 3.11 or newer, pip and make.
PYTHON ?= python3
VENV := .venv
BIN := $(VENV)/bin
STAMP := $(VENV)/.stamp
RUN_STAMP := $(VENV)/.run-stamp
TOOLS := build/tools

.PHONY: help setup run test test-system check lint types layers compatibility reference clients mutation soak fault containers add-on arm64 bench bench-loads docs format dependencies deb dist distcheck clean

help:            ## list the targets
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*## /\t/' | expand -t 16

# If a C++ compiler and the Python headers are installed, this also builds the native extensions.
$(RUN_STAMP): pyproject.toml setup.py constraints.txt $(shell find dsdbd -name '*.pyx' -o -name '*.hpp')
	@$(PYTHON) packaging/install.py $(VENV)
	@touch $@

# Installs the libraries of an extra. Installing '.[NAME]' instead would compile the extensions again.
define install_extra
@$(BIN)/python -c 'import sys, tomllib; print(*tomllib.load(sys.stdin.buffer)["project"]["optional-dependencies"]["$(1)"], sep="\n")' \
	< pyproject.toml > $(VENV)/$(1).txt
@$(PYTHON) -m pip --python $(BIN)/python install --quiet --constraint constraints.txt --requirement $(VENV)/$(1).txt
endef

$(STAMP): $(RUN_STAMP)
	@echo "Installing the development tools into $(VENV)."
	$(call install_extra,dev)
	@touch $@

# The virtual environment is filled by the system's pip, so the ensurepip module is not required.
# `make run` does not need the development tools.
setup: $(if $(filter-out run clean,$(MAKECMDGOALS)),$(STAMP),$(RUN_STAMP)) ## create .venv with dsdbd, dsdb and the development tools

# For the full log, use `DSDB_LOG_LEVEL=info make run`.
run: setup       ## run one node on localhost:8088 or a free port, with its data in ./var
	@DSDB_META_DIR="$(CURDIR)/var/meta" DSDB_DATA_DIR="$(CURDIR)/var/data" \
	DSDB_DATA_WAL_DIR="$(CURDIR)/var/wal" DSDB_HINTED_HANDOFF_DIR="$(CURDIR)/var/hh" \
	DSDB_LOGGING_LEVEL=$${DSDB_LOGGING_LEVEL:-warning} exec $(BIN)/python packaging/run_node.py

docs: setup      ## build the manual as a website in build/site; fails on a broken link
	$(BIN)/zensical build --clean --strict

lint: setup
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/python -m tests.tidy

types: setup
	$(BIN)/mypy

layers: setup
	$(BIN)/lint-imports

check: lint layers types docs  ## run only the static checks

# PACKAGE limits a tier to the tests of one package, without the static checks, for example PACKAGE=storage/index.
PACKAGE ?= $(ROOM)
PACKAGE_TESTS = $(wildcard $(addsuffix /$(PACKAGE),tests tests/rules tests/live))
TESTS = $(if $(PACKAGE),$(or $(PACKAGE_TESTS),$(error no tests found for $(PACKAGE))))

# Bytecode caching is enabled regardless of the environment, because it shortens test collection.
PYTEST = PYTHONDONTWRITEBYTECODE= $(BIN)/pytest -q --hypothesis-profile=quick --durations=15
STATIC_CHECKS = $(if $(PACKAGE),true,$(MAKE) --no-print-directory check)

# Every worker collects all tests, so there is only one per core. The static checks run at the same time.
test: setup      ## run the static checks and the fast tests; for one package: make test PACKAGE=storage/index
	$(STATIC_CHECKS) & checks=$$!; \
	$(PYTEST) -m 'not slow' -n logical --maxprocesses=8 $(PYTEST_FLAGS) $(TESTS); tests=$$?; \
	wait $$checks || { echo 'The static checks failed. To repeat them, run `make check`.'; exit 1; }; exit $$tests

# Many of these tests wait for daemons, so two cores can serve four workers. The fault campaign runs alone afterwards,
# because its clients keep their rate when the nodes fall behind. Exit status 5 means that the flags selected no test.
CAMPAIGN := tests/fault/test_short_campaign.py
test-system: setup ## run the remaining tests: real processes, clients, packages, upgrades and faults
	$(PYTEST) -m slow -n 4 --ignore=$(CAMPAIGN) $(PYTEST_FLAGS) $(TESTS); tests=$$?; \
	$(if $(filter-out fault,$(PACKAGE)),,$(PYTEST) -m slow $(PYTEST_FLAGS) $(CAMPAIGN) || [ $$? = 5 ] &&) exit $$tests

# PARTS selects from suites, histories and recordings. PYTEST_FLAGS applies to the suites, and SEED and N to the histories.
compatibility: setup ## check that programs for the releases keep working: make compatibility RELEASES=0.4.0 PARTS=suites
	PYTHONDONTWRITEBYTECODE= $(BIN)/python -m tests.compatibility $(if $(RELEASES),--releases $(RELEASES)) \
		$(if $(PARTS),--parts $(PARTS)) $(if $(SEED),--seed $(SEED)) $(if $(N),--count $(N)) -- $(PYTEST_FLAGS)

# SEED and N select the random statements.
reference: setup ## compare InfluxQL results with a real InfluxDB: make reference SEED=7 N=5000
	$(BIN)/python -m tests.reference --seed $(or $(SEED),1) --count $(or $(N),2000)

# RECORD=1 replaces the recordings that the fast tests replay. Screenshots are saved in build/clients.
clients: setup   ## test the manual's snippets with the real agents, libraries and dashboards that are on PATH
	RECORD=$(RECORD) $(PYTEST) -n 4 $(PYTEST_FLAGS) tests/clients/manual/check_*.py

mutation: setup  ## measure how many small bugs the fast tests catch: make mutation SEED=7 N=100
	$(BIN)/python -m tests.mutation --count $(or $(N),100) $(if $(SEED),--seed $(SEED))

# Without SEED, every run uses new seeds.
soak: setup      ## run the long tests, then search for bugs with new seeds: make soak MINUTES=30
	$(BIN)/pytest -n 2 --hypothesis-profile=full tests/packaging/manual/full.py tests/packaging/manual/nodes_per_host.py \
		tests/fault/checker_campaigns.py $$(grep -rl --include='test_*.py' by_profile tests); long=$$?; \
	$(BIN)/python -m tests.soak --minutes $(or $(MINUTES),30) $(if $(SEED),--seed $(SEED)) && exit $$long

# SEED selects the faults, and FLAGS=--archive adds downsampling.
# Requires root, iproute2 and iptables. See docs/development/fault-campaign.md.
fault: setup     ## inject faults into a cluster and verify its data: make fault MINUTES=40 SEED=7
	$(BIN)/python -m tests.fault --minutes $(or $(MINUTES),40) --seed $(or $(SEED),1) --nodes $(or $(NODES),3) $(FLAGS)

containers: setup ## build the image and test it, the Compose file and the Helm chart; needs root
	$(BIN)/pytest -s tests/containers/manual/*.py

add-on: setup    ## build and test the Home Assistant add-on; needs root and HOME_ASSISTANT_PYTHON
	$(BIN)/pytest -v tests/containers/add_on/manual.py

arm64: setup     ## build the release files and the image for arm64, and test them under qemu-user; needs root
	packaging/arm64.sh make dist
	$(BIN)/pytest -v tests/packaging/manual/arm64.py

# The idle servers are observed for an hour, during the other benchmarks.
bench: setup     ## measure the figures in docs/benchmarks.md; needs root, an idle host and the other databases
	$(call install_extra,bench)
	$(BIN)/python -m benchmarks.small_host --only idle --out var/bench/idle & idle=$$!; \
	$(MAKE) --no-print-directory bench-loads; loads=$$?; wait $$idle && exit $$loads

bench-loads:
	$(BIN)/python -m benchmarks.live --systems influxdb2,victoria-metrics,dsdb-1,dsdb-p2,dsdb-3 --alternate \
		--rounds 12 --seconds 2
	$(BIN)/python -m benchmarks.live --systems influxdb2,victoria-metrics,dsdb-1 --phases queries,writes \
		--rounds 3 --seconds 5 --out var/bench/phases
	$(BIN)/python -m benchmarks.tsbs --systems dsdb,influxdb2,victoria-metrics --hours 12 --runs 10 --budget-s 1 \
		--ingest --queries --restart --mixed --one-point --disk
	$(BIN)/python -m benchmarks.iot
	$(BIN)/python -m benchmarks.promql --seconds 2
	$(BIN)/python -m benchmarks.prometheus --systems dsdb --disk --samples 500 --scrapes 100
	$(BIN)/python -m benchmarks.sql
	$(BIN)/python -m benchmarks.household --systems dsdb,influxdb2 --only import,questions,measurements
	$(BIN)/python -m benchmarks.cardinality --systems dsdb
	$(BIN)/python -m benchmarks.replication --seconds 8 --rounds 4
	$(BIN)/python -m benchmarks.cluster_times
	$(BIN)/python -m benchmarks.downsampling
	$(BIN)/python -m benchmarks.small_host --only sensors,size --sensors-s 60
	$(BIN)/python -m benchmarks.aged --only ingestion --systems dsdb,victoria-metrics
	$(BIN)/python -m benchmarks.aged --only large-shard --systems dsdb,victoria-metrics
	$(BIN)/python -m benchmarks.inputs --systems dsdb --only graphite,udp
	$(BIN)/python -m benchmarks.aged --only churn --systems dsdb,victoria-metrics
	$(BIN)/python -m benchmarks.scale --sizes 1,3,6,12 --passes idle,cpu --connections few --length 2 \
		--idle-s 20 --workloads agent-write,host-panel,week-panel,host-promql,fleet-panel,remote-write,bulk-write

format: setup    ## format the code and apply safe lint fixes
	$(BIN)/ruff check --fix-only --quiet .
	$(BIN)/ruff format .

deb: setup       ## build dist/dsdb_VERSION_ARCH.deb
	packaging/deb/build.sh

$(TOOLS)/.stamp: constraints.txt
	$(PYTHON) -m venv --clear --without-pip $(TOOLS)
	$(PYTHON) -m pip --python $(TOOLS)/bin/python install --quiet --constraint constraints.txt auditwheel patchelf uv
	@touch $@

WITH_TOOLS = PATH="$$PATH:$(CURDIR)/$(TOOLS)/bin"
# The interpreters to build wheels for, for example PYTHONS="python3.11 python3.15".
PYTHONS ?= $(PYTHON)

dependencies: $(TOOLS)/.stamp ## test the dependency bounds: make dependencies RESOLUTION=oldest PYTHON=python3.11
	$(WITH_TOOLS) packaging/dependencies.sh "$(RESOLUTION)" $(PYTHON) $(TESTS)

dist: $(TOOLS)/.stamp ## build the release files and their checksums from the last commit; replaces dist/
	$(WITH_TOOLS) packaging/dist.sh $(PYTHONS)

distcheck: setup ## install each file in dist/ outside the checkout, then write and query; needs root
	TEST_PYTHONS="$(PYTHONS)" TEST_DEB="$(wildcard dist/*.deb)" $(BIN)/pytest -v tests/packaging/manual/artifacts.py

clean:
	rm -rf build dist *.egg-info $(VENV) .mypy_cache .ruff_cache .pytest_cache .cache
