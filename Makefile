# Everything runs in a virtual environment of its own, with the versions of constraints.txt: what is
# installed is what was tested. PYTHON may name any Python 3.15 or later.
# It goes by its real path: a link of pyenv's lies in a home folder, which the tests' services cannot read.
NEEDED := $(file <.python-version)
USABLE := import os, sys; assert sys.version_info >= tuple(map(int, "$(NEEDED)".split("."))); \
	print(os.path.realpath(sys.executable))
PYTHON ?= $(shell for python in python$(NEEDED) python3; do \
	$$python -c '$(USABLE)' 2>/dev/null && exit; done; echo python$(NEEDED))
VENV := .venv
BIN := $(VENV)/bin
STAMP := $(VENV)/.installed
PIP := $(BIN)/pip install --quiet --disable-pip-version-check --no-compile
# Without bytecode every start of a service compiles some hundred files, while its lease runs out.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: help demo check quick test suite docs generate dist
.PHONY: compose-demo collected test-loaded constraints trace-backends
.PHONY: simulate crash-replay soak bench docs-serve tag-check wheel packages signing-key repository manual image image-arm64 clean

help: ## this list; CONTRIBUTING.md names the rarer targets
	@awk -F ':.*## ' '/^[a-z]+:.*## / { printf "make %-9s %s\n", $$1, $$2 }' Makefile

# pip would compile on one processor, and not the editable project. Large packages that no service
# imports are left uncompiled.
$(STAMP): pyproject.toml constraints.txt .python-version
	@$(PYTHON) -c '$(USABLE)' >/dev/null 2>&1 || { echo "Holdfast needs Python $(NEEDED) or later, and $(PYTHON) is missing or older." \
		"Install it, for example with uv, pyenv or micromamba, and put it on the PATH or name it with PYTHON=." >&2; exit 1; }
	@$(PYTHON) -c 'import ensurepip, venv' 2>/dev/null || { echo "$(PYTHON) cannot make a virtual environment." \
		"Run 'apt-get install python$(NEEDED)-venv', or name another Python with PYTHON=." >&2; exit 1; }
	$(PYTHON) -m venv --clear $(VENV)
	$(PIP) --constraint constraints.txt orjson || { echo "orjson could not be installed. Its wheels need glibc 2.39;" \
		"an older system, such as Debian 12, compiles it, which takes gcc and a current Rust from rustup." >&2; exit 1; }
	$(PIP) --constraint constraints.txt -e '.[dev]'
	$(BIN)/python -m compileall -q -j0 -x '/(mypyc?|pip|setuptools|selenium|trio|lexers)/' $(VENV)/lib services shared
	touch $@

# A newer tested set: the newest versions that pyproject.toml allows. Test it before you keep it.
constraints:
	$(PYTHON) -m venv --clear .venv-newest
	.venv-newest/bin/pip install --quiet --disable-pip-version-check -e '.[dev]'
	.venv-newest/bin/pip freeze --exclude-editable > constraints.txt

demo: $(STAMP) ## a small cluster on this machine loses a process and a host
	$(BIN)/holdfast demo $(DEMO_FLAGS)

compose-demo: $(STAMP)
	docker build --quiet --tag holdfast:dev .
	$(BIN)/holdfast demo --compose $(DEMO_FLAGS)

check: $(STAMP) ## the linter, the type checker and the import contracts
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/mypy
	$(BIN)/lint-imports --no-logo

# ORDER=random shuffles the tests and prints its seed; ORDER=<seed> replays that order.
test: $(STAMP) ## the checks, the unit tests and each main flow on a real cluster
	@$(MAKE) --jobs 2 --output-sync --no-print-directory check docs collected || { echo "FAILED: the checks"; exit 1; }
	@tests/run $(BIN)/pytest

# Compiles the tests once, on the processor that the checks leave idle; else each worker would.
# The run itself reports what cannot be collected.
collected: $(STAMP)
	-$(BIN)/pytest --collect-only >/dev/null

# While you work: the checks, the scenarios and most unit tests. It leaves out the slow tests, the
# property-based tests, and the folders whose tests start real programs or build the manual.
quick: check ## the checks and most pure tests
	$(BIN)/pytest -q -n 2 --dist loadfile -m 'not slow and not hypothesis' tests/simulation/scenarios tests/unit \
		$(addprefix --ignore=tests/unit/,channels ledger monitor tooling)

# The same as `test` beside a busy loop on each processor: a test that fails here depends on timing.
test-loaded: check
	LOAD=1 tests/run $(BIN)/pytest

# tests/suites/table.toml has the suites, and CONTRIBUTING.md what INSTALL=1 does.
SUITE = $(BIN)/python -m tests.suites $(if $(filter 1,$(INSTALL)),--install)
suite: $(STAMP) ## list the long suites; NAME=... runs one
	@$(SUITE) $(NAME)

# `make year` is `make suite NAME=year`.
SUITES := $(shell sed -n 's/^\[suites\.\(.*\)\]$$/\1/p' tests/suites/table.toml)
.PHONY: $(SUITES)
$(SUITES): $(STAMP)
	@$(SUITE) $@

# For tests/system/traces: Jaeger and a browser from conda-forge, and Phoenix, which takes OTLP.
BACKEND := .venv-traces
trace-backends: $(BACKEND)/bin/jaeger-all-in-one $(BACKEND)-phoenix/bin/phoenix

$(BACKEND)/bin/jaeger-all-in-one:
	micromamba create --yes --quiet --prefix "$(CURDIR)/$(BACKEND)" --channel conda-forge \
		jaeger-all-in-one firefox gtk3 xorg-libxt alsa-lib fonts-conda-forge

$(BACKEND)-phoenix/bin/phoenix:
	$(PYTHON) -m venv $(BACKEND)-phoenix
	$(BACKEND)-phoenix/bin/pip install --quiet --disable-pip-version-check \
		arize-phoenix==20.26.1 'opentelemetry-sdk<1.45' 'opentelemetry-exporter-otlp<1.45'

# One seed of the simulator or of the crash tester, as a timeline.
SEED ?= 1
simulate: $(STAMP)
	$(BIN)/python -m tests.simulation.simulator replay $(SEED)

crash-replay: $(STAMP)
	$(BIN)/python -m tests.simulation.volumes replay $(SEED)

# N seeds of the simulator from FIRST on, in figures, which FIGURES (.md or .json) keeps.
soak: N = 20000
soak: FIRST = 0
soak: $(STAMP)
	$(BIN)/python -m tests.simulation.simulator soak $(N) $(FIRST) $(FIGURES)

# Measures beside peers in one run (root; installs Debian packages): docs/benchmarks. WHAT is failover,
# cost, volumes, drivers, views, rehearsal, migration, idle or growth; N the faults or rounds. tests/benchmarks/README.md has the times.
WHAT ?= failover
bench: N = $(if $(filter failover,$(WHAT)),20,5)
bench: $(STAMP)
	tests/benchmarks/$(WHAT)/setup
	$(BIN)/python -m tests.benchmarks.$(WHAT) --runs $(N) $(BENCH_FLAGS)

generate: $(STAMP) ## rewrite the generated pages
	$(BIN)/python -m docs.generate

# The search needs a web server, such as that of docs-serve.
docs: $(STAMP) ## the manual, in site/
	$(BIN)/mkdocs build

docs-serve: $(STAMP)
	$(BIN)/mkdocs serve

# For a tag, the hosted workflow makes all of these but the repository, since it has no key.
dist: signing-key wheel packages repository manual image ## the files of a release, in dist/; needs SIGNING_KEY=...

VERSION = $(shell sed -n 's/^version = "\(.*\)"$$/\1/p' pyproject.toml)
tag-check:
	@[ "$$TAG" = v$(VERSION) ] || { echo "TAG is '$$TAG', but pyproject.toml asks for v$(VERSION)"; exit 1; }
	@grep -qxF '## $(VERSION)' CHANGELOG.md || { echo "CHANGELOG.md has no section $(VERSION)"; exit 1; }

wheel: $(STAMP)
	$(BIN)/pip wheel --quiet --disable-pip-version-check --no-deps --wheel-dir dist .

# The archive, the deb and the rpm, for x86-64 and arm64. It needs micromamba (and of Debian: git lintian rpm rpmlint).
packages: $(STAMP)
	$(BIN)/python packaging/builder.py --lint --for x86_64 --for aarch64

signing-key:
	@[ -n "$$SIGNING_KEY" ] || { echo "The apt repository needs SIGNING_KEY, the fingerprint of a secret key in your GnuPG." \
		"'make packages' builds the packages without it." >&2; exit 1; }

# It adds this version's debs in dist/ to dist/apt (Debian: apt-utils gpg gpg-agent).
repository: signing-key $(STAMP) | $(if $(filter dist packages,$(MAKECMDGOALS)),packages)
	$(BIN)/python packaging/repository.py --key "$$SIGNING_KEY" dist/holdfast_$(VERSION)-1_*.deb

manual: docs
	mkdir -p dist
	tar --create --gzip --file dist/holdfast-$(VERSION)-manual.tar.gz --transform 's/^site/holdfast-$(VERSION)-manual/' site

# For `docker load`.
image:
	mkdir -p dist
	docker build --quiet --tag holdfast:$(VERSION) --build-arg VERSION=$(VERSION) --build-arg REVISION=$$(git rev-parse HEAD) .
	docker save --output dist/holdfast-$(VERSION)-image.tar holdfast:$(VERSION)

# It has the same tag, so that all machines of a cluster name one image. On another processor it
# needs qemu-user-static. The tag is then given back to the image that had it.
image-arm64:
	mkdir -p dist
	docker build --quiet --platform linux/arm64 --build-arg BASE=arm64v8/python:3.15-slim --tag holdfast:$(VERSION)-arm64 \
	    --build-arg VERSION=$(VERSION) --build-arg REVISION=$$(git rev-parse HEAD) .
	before=$$(docker images --quiet holdfast:$(VERSION)); docker tag holdfast:$(VERSION)-arm64 holdfast:$(VERSION); \
	docker save --output dist/holdfast-$(VERSION)-image-arm64.tar holdfast:$(VERSION); saved=$$?; \
	if [ -n "$$before" ]; then docker tag $$before holdfast:$(VERSION); else docker rmi holdfast:$(VERSION); fi; exit $$saved

clean:
	rm -rf $(VENV) .venv-newest $(BACKEND) $(BACKEND)-phoenix .demo dist site
