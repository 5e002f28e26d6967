# Everything runs in a virtual environment of its own, with the versions of constraints.txt: what is
# installed is what was tested. PYTHON may name any Python >= 3.11. The default is the distribution's
# own, which hosts run too and which is built with optimisations; else the first on the path.
PYTHON ?= $(shell /usr/bin/python3 -c 'import ensurepip, tomllib; print("/usr/bin/python3")' 2>/dev/null || echo python3)
VENV := .venv
BIN := $(VENV)/bin
STAMP := $(VENV)/.installed
# Without bytecode every start of a service compiles some hundred files, while its lease runs out.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: demo compose-demo test collected quick test-loaded test-newest test-oldest constraints check soak-part lab-part models-part chaos-part operator-part trust web soak-all compose-part compose-rest compose chaos drills fencing network network-soak volumes postgres causes causes-part lab lab-all year year-part apps apps-part traces simulation simulate crash crash-replay soak model bench generate docs docs-serve tag-check wheel packages manual image clean

# The pip of Debian 12 takes twice as long as a recent one. Either would compile on one processor,
# and not the editable project. Large packages that no service imports are left uncompiled.
$(STAMP): pyproject.toml constraints.txt
	$(PYTHON) -m venv --clear $(VENV)
	$(BIN)/pip install --quiet --disable-pip-version-check --no-compile pip==26.3.1
	$(BIN)/pip install --quiet --disable-pip-version-check --no-compile --constraint constraints.txt -e '.[dev]'
	$(BIN)/python -m compileall -q -j0 -x '/(mypyc?|pip|setuptools|selenium|trio|lexers)/' $(VENV)/lib services shared
	touch $@

# A newer tested set: the newest versions that pyproject.toml allows. Test it before you keep it.
constraints:
	$(PYTHON) -m venv --clear .venv-newest
	.venv-newest/bin/pip install --quiet --disable-pip-version-check -e '.[dev]'
	.venv-newest/bin/pip freeze --exclude-editable > constraints.txt

demo: $(STAMP)
	$(BIN)/holdfast demo $(DEMO_FLAGS)

compose-demo: $(STAMP)
	docker build --quiet --tag holdfast:dev .
	$(BIN)/holdfast demo --compose $(DEMO_FLAGS)

check: $(STAMP)
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/mypy
	$(BIN)/lint-imports --no-logo

# ORDER=random shuffles the tests and prints its seed; ORDER=<seed> replays that order.
test: $(STAMP)
	$(MAKE) --jobs 2 --output-sync --no-print-directory check docs collected
	tests/run $(BIN)/pytest

# Compiles the tests once, on the processor that the checks leave idle; else each worker would.
# The run itself reports what cannot be collected.
collected: $(STAMP)
	-$(BIN)/pytest --collect-only >/dev/null

# While you work: the checks, the scenarios and most unit tests. It leaves out the longest files, the
# property-based tests, and the folders whose tests start real programs or build the manual.
quick: check
	$(BIN)/pytest -q -n 2 --dist loadfile --quick -m 'not hypothesis' tests/scenarios tests/unit \
		$(addprefix --ignore=tests/unit/,channels ledger monitor tooling)

# The same as `test` beside a busy loop on each processor: a test that fails here depends on timing.
test-loaded: check
	LOAD=1 tests/run $(BIN)/pytest

# The same tests with the newest of everything, also of what pyproject.toml does not allow yet, and
# with the oldest that it does allow.
test-newest test-oldest: test-%:
	$(PYTHON) -m venv --clear .venv-$*
	.venv-$*/bin/pip install --quiet --disable-pip-version-check -e '.[dev]'
	.venv-$*/bin/pip install --quiet --disable-pip-version-check --upgrade $$($(PYTHON) -m tests.support.versions $*)
	tests/run .venv-$*/bin/pytest

# A test or two of each long suite: that it works at all. One case of each, where it plays many.
PART := tests/network/test_lease_only.py::test_isolated_owner_stops_before_its_lease_ends_and_the_group_moves \
	tests/postgres/test_failover.py \
	tests/postgres/test_backup.py::test_a_dropped_table_comes_back_from_restic \
	tests/drills/test_drills.py \
	tests/integration/test_watchdog_kernel.py::test_a_guest_is_reset_when_its_hands_are \
	tests/integration/test_fence_agents_debian.py::test_fence_ipmilan_switches_a_machine_off_over_ipmi \
	tests/volumes/test_linearizable.py \
	tests/volumes/test_members.py::test_members_leave_and_come \
	tests/volumes/test_views.py \
	tests/volumes/test_sandbox.py::test_a_sound_group_passes_and_reaches_nothing_of_the_node \
	tests/volumes/test_sandbox.py::test_the_real_xfs_mounts_beside_a_killed_run \
	tests/volumes/test_clients.py::test_nbdcopy_there_and_back
soak-part: $(STAMP)
	VOLUME_RUNS=1 POSTGRES_ROUNDS=2 DRILLS=1 $(BIN)/pytest -n 2 --dist loadfile --no-loadscope-reorder $(PART)

# Alone: a guest kernel is one process here. Beside another cluster it gets so little processor
# time that it loses its lease.
lab-part: $(STAMP)
	$(BIN)/pytest tests/lab/test_takeover.py -k "drbd and loses_power"

models-part: $(STAMP)
	$(BIN)/python -m tests.simulation.volumes soak 200 500
	tests/model/run network3 minority

# Of the files that have only `chaos` tests, one test for each operation, the longest first.
CHAOS_PART := $(addprefix tests/integration/test_, \
	rolling_restart.py \
	config_apply.py::test_a_group_is_added_changed_and_removed_while_another_one_runs \
	backup.py::test_a_cluster_that_is_gone_is_set_up_again_with_its_keys \
	kind_systemd.py::test_units_are_started_watched_and_stopped[systemd_stops.py] \
	rehearsal_job.py::test_the_owner_loses_power_and_no_acknowledged_write_is_lost \
	restore_new_cluster.py \
	node_drain.py \
	elections.py \
	policies.py::test_a_group_in_maintenance_is_not_restarted_until_it_is_over)
chaos-part: $(STAMP)
	$(BIN)/pytest -n 3 --dist loadfile --no-loadscope-reorder $(CHAOS_PART)

# What an operator works with: the page, messages, the doctor, keys, and moving data.
OPERATOR_PART := tests/web/test_failover.py \
	tests/volumes/test_folders.py::test_an_interruption_at_any_step_leaves_one_whole_copy[volume-power] \
	tests/integration/test_revocation.py \
	tests/integration/test_trust_model.py \
	tests/integration/test_doctor_hosts.py \
	tests/integration/test_notices.py::test_nothing_is_lost_through_crashes_a_takeover_and_an_outage_of_the_receiver
operator-part: $(STAMP)
	$(BIN)/pytest -n 3 --dist loadfile --no-loadscope-reorder $(OPERATOR_PART)

# What docs/security.md says that each holder of keys cannot do, on clusters with TLS.
TRUST := $(addprefix tests/integration/test_, \
	rotation.py operators.py revocation.py signed_requests.py trust_model.py local_users.py evidence.py) \
	tests/volumes/test_admission.py
trust: $(STAMP)
	$(BIN)/pytest -n 2 --dist loadfile --no-loadscope-reorder -m 'chaos or volumes' $(TRUST)

# The page in a browser (Debian: chromium chromium-driver).
web: $(STAMP)
	$(BIN)/pytest tests/web

# Every long suite in full, one after the other, some hours; or those named by SUITES. One that fails
# stops no other; at the end it says how each went, and where its output is.
SUITES ?= simulation crash model compose fencing network volumes postgres lab-all causes year apps drills chaos traces web
soak-all: $(STAMP)
	tests/soak-all $(SUITES)

# The cluster in containers (docker, docker-compose). The demonstration and the files of ALONE run
# alone: beside another cluster a restart of recovery can outlast its lease. Of the others, one
# project runs beside what needs none.
COMPOSE_DEMO := tests/compose/test_compose.py
ALONE := $(addprefix tests/compose/test_,compose_start.py compose_failure.py hosts.py images.py restore.py)
compose-part: $(STAMP)
	$(BIN)/pytest $(COMPOSE_DEMO)

compose-rest: $(STAMP)
	$(BIN)/pytest -n 2 --dist loadgroup -m compose tests/compose $(addprefix --ignore=,$(COMPOSE_DEMO) $(ALONE))

compose: compose-part compose-rest
	$(BIN)/pytest $(ALONE)

# Any one process killed at every step of every flow; volumes and policies; some four hours.
chaos: $(STAMP)
	$(BIN)/pytest -m chaos tests/integration

# Real clusters: what `holdfast whatif` predicts is made true and compared, N times from SEED on.
drills: N = 50
drills: $(STAMP)
	DRILLS=$(N) DRILL_SEED=$(SEED) $(BIN)/pytest -m drill -s tests/drills

# Every installed fence agent, IPMI, watchdogs, and a guest's kernel with its own (Debian:
# fence-agents, openipmi, ipmitool, user-mode-linux, kmod, iproute2). The guest runs alone: beside
# other tests, a restart of recovery in it outlasts the watchdog.
GUEST_WATCHDOG := tests/integration/test_watchdog_kernel.py
fencing: $(STAMP)
	$(BIN)/pytest -n 2 --dist loadfile -m fencing tests/integration --ignore=$(GUEST_WATCHDOG)
	$(BIN)/pytest $(GUEST_WATCHDOG)

# Clusters on real networks (root, iproute2, nftables), two at a time. The soak is N random faults
# from SEED on, on one network and on two, between hosts with a fence device, with a watchdog, with
# nothing but leases. JSON=file.json keeps what each showed, for file.md, and is where it goes on.
N ?= 20
SEED ?= 1
network: $(STAMP)
	$(BIN)/pytest -n 2 --dist loadfile -m network tests/network

network-soak: $(STAMP)
	NETWORK_RUNS=$(N) NETWORK_SEED=$(SEED) NETWORK_JSON=$(JSON) $(BIN)/pytest -m network tests/network/test_random.py

# A data path under ordinary NBD clients, file systems and a guest: those whose packages are here
# (nbdkit libnbd-bin qemu-utils qemu-system-x86 fio e2fsprogs xfsprogs fuse3; root for the mounts).
# Members under random faults are RUNS runs from SEED on, some twelve seconds each, and a third as many
# with async members; root, iproute2 and nftables for those of the network.
volumes: RUNS = 10
volumes: $(STAMP)
	VOLUME_RUNS=$(RUNS) VOLUME_SEED=$(SEED) $(BIN)/pytest -m volumes tests/volumes

# PostgreSQL under pgbench on ext4 on a volume: its host is killed N times from SEED on (Debian:
# postgresql libnbd-bin fuse3 e2fsprogs nbdkit rsync restic curl; root). Then three outages under constant load,
# whose size POSTGRES_TABLES_MIB, POSTGRES_VOLUME_GIB and POSTGRES_OFF_SECONDS set.
postgres: N = 20
postgres: $(STAMP)
	POSTGRES_ROUNDS=$(N) POSTGRES_SEED=$(SEED) $(BIN)/pytest -m postgres -s tests/postgres

# A failover in Jaeger, and the picture of it in the documentation (micromamba: conda-forge has both
# Jaeger and a browser). The same in Phoenix, which takes OTLP; alerts and the dashboard's queries in
# Prometheus (Debian: prometheus).
BACKEND := $(CURDIR)/.venv-traces
$(BACKEND)/bin/jaeger-all-in-one:
	micromamba create --yes --quiet --prefix $(BACKEND) --channel conda-forge \
		jaeger-all-in-one firefox gtk3 xorg-libxt alsa-lib fonts-conda-forge

$(BACKEND)-phoenix/bin/phoenix:
	$(PYTHON) -m venv $(BACKEND)-phoenix
	$(BACKEND)-phoenix/bin/pip install --quiet --disable-pip-version-check \
		arize-phoenix==20.26.1 'opentelemetry-sdk<1.45' 'opentelemetry-exporter-otlp<1.45'

traces: $(STAMP) $(BACKEND)/bin/jaeger-all-in-one $(BACKEND)-phoenix/bin/phoenix
	PATH="$(BACKEND)/bin:$$PATH:$(BACKEND)-phoenix/bin" PICTURE=docs/trace.png $(BIN)/pytest tests/traces

# Faults of every layer and harmless situations, in real clusters: is the right cause named, and the
# right thing done? It writes docs/evidence/causes.md. ONLY names stages or rows of
# tests/causes/table.py (root; tests/lab/packages).
causes: $(STAMP)
	$(BIN)/python -m tests.causes --keep $(ONLY)

causes-part: $(STAMP)
	$(BIN)/python -m tests.causes process-killed process-frozen neighbour-program

# Machines with real kernels, whose power and cables are cut, N times for each storage driver (root).
# A scenario is skipped if it lacks its programs; tests/lab/packages names them for Debian.
lab: N = 1
lab: $(STAMP)
	LAB_ROUNDS=$(N) $(BIN)/pytest -rP -n 2 --dist loadgroup tests/lab/test_takeover.py

# Every scenario there: also failing disks, NTFS, the examples, installations and upgrades; some hours.
lab-all: $(STAMP)
	$(BIN)/pytest -m lab tests/lab tests/integration/test_database_checks.py

# One installed cluster through STEPS steps drawn from SEED, or through ONLY='step; step' (root; it
# names the Debian packages that it lacks). docs/evidence/year.md has the method. It begins with the version
# RELEASED, from 0.1.0 to 0.8.3.
STEPS ?= 100
RELEASED ?= 0.1.0
year: $(STAMP)
	$(BIN)/python -m tests.year --seed $(SEED) --steps $(STEPS) --released $(RELEASED) --only '$(ONLY)'

# Move a database onto a volume, reboot each host, switch the room off.
year-part: $(STAMP)
	$(BIN)/python -m tests.year --part

# Applications from Debian's packages, on minimal Debian hosts that get only what the manual says:
# protected, switched over, without power, unprotected. ONLY names one (root, a Debian mirror;
# mmdebstrap systemd-container openssh-client e2fsprogs). tests/apps/README.md has the method.
# ONLY=rehears plants mistakes on the standby, and rehearses the sound one REHEARSALS times.
# ONLY=live_migration moves a guest MIGRATIONS times, and cuts the power in each step (gcc libc6-dev cpio).
apps: $(STAMP)
	$(BIN)/pytest -m apps -s tests/apps -k '$(ONLY)'

apps-part:
	$(MAKE) apps ONLY=redis

# The safety core on virtual time: planted bugs and more seeds than `make test` has (0 to 399); one
# seed as a timeline; N seeds from FIRST on in figures, also kept in a file FIGURES (.md or .json).
simulation: $(STAMP)
	SIMULATION_SEEDS=2000 $(BIN)/pytest -n 2 --dist loadfile tests/simulation --ignore=tests/simulation/test_volumes_planted.py
	$(MAKE) soak N=1000 FIRST=2000

simulate: $(STAMP)
	$(BIN)/python -m tests.simulation.simulator replay $(SEED)

# Volumes, crashed at any step: N seeds, then every planted bug; or one seed as a timeline.
crash: N = 5000
crash: $(STAMP)
	$(BIN)/python -m tests.simulation.volumes soak $(N)
	$(BIN)/pytest -m simulation tests/simulation/test_volumes_planted.py

crash-replay: $(STAMP)
	$(BIN)/python -m tests.simulation.volumes replay $(SEED)

soak: N = 20000
soak: FIRST = 0
soak: $(STAMP)
	$(BIN)/python -m tests.simulation.simulator soak $(N) $(FIRST) $(FIGURES)

# The lease protocol as a model that spin searches (spin, gcc): some minutes.
model:
	tests/model/run

# Measures beside peers in one run (root; installs Debian packages): docs/benchmarks. WHAT is failover,
# volumes, drivers, views, rehearsal, migration, idle or growth; N the faults or rounds. tests/benchmarks/README.md has the times.
WHAT ?= failover
bench: N = $(if $(filter failover,$(WHAT)),20,5)
bench: $(STAMP)
	tests/benchmarks/$(WHAT)/setup
	$(BIN)/python -m tests.benchmarks.$(WHAT) --runs $(N) $(BENCH_FLAGS)

generate: $(STAMP)
	$(BIN)/python -m docs.generate

# The manual as a site, in site/. Its search needs a web server, such as that of docs-serve.
docs: $(STAMP)
	$(BIN)/mkdocs build

docs-serve: $(STAMP)
	$(BIN)/mkdocs serve

# What a release consists of, in dist/. The hosted workflow makes these for a tag.
VERSION = $(shell sed -n 's/^version = "\(.*\)"$$/\1/p' pyproject.toml)
tag-check:
	@[ "$$TAG" = v$(VERSION) ] || { echo "TAG is '$$TAG', but pyproject.toml asks for v$(VERSION)"; exit 1; }
	@grep -qxF '## $(VERSION)' CHANGELOG.md || { echo "CHANGELOG.md has no section $(VERSION)"; exit 1; }

wheel: $(STAMP)
	$(BIN)/pip wheel --quiet --disable-pip-version-check --no-deps --wheel-dir dist .

# A deb for Debian 12 and for 13, and an rpm for RHEL 9, each linted (Debian: git lintian rpm rpmlint).
packages: $(STAMP)
	$(BIN)/python packaging/builder.py --lint

manual: docs
	mkdir -p dist
	tar --create --gzip --file dist/holdfast-$(VERSION)-manual.tar.gz --transform 's/^site/holdfast-$(VERSION)-manual/' site

# For `docker load`.
image:
	mkdir -p dist
	docker build --quiet --tag holdfast:$(VERSION) --build-arg VERSION=$(VERSION) --build-arg REVISION=$$(git rev-parse HEAD) .
	docker save --output dist/holdfast-$(VERSION)-image.tar holdfast:$(VERSION)

clean:
	rm -rf $(VENV) .venv-newest .venv-oldest $(BACKEND) $(BACKEND)-phoenix .demo dist site
