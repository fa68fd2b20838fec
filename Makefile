# `make help` lists the targets. Everything is installed into .venv, and nothing outside this directory.

# The newest Python on the PATH. One that was built without optimisation, as pyenv builds them, is a fifth slower: the
# distribution's takes its place if that has all that an installation needs.
SUPPORTED := import sys; (3, 11) <= sys.version_info < (3, 16) or sys.exit(1)
SLOW := import sys, sysconfig; sys.exit(sys.base_prefix == "/usr" or "-optimizations" in sysconfig.get_config_var("CONFIG_ARGS"))
COMPLETE := import ensurepip, sysconfig; open(sysconfig.get_path("include") + "/Python.h")
SYSTEM_PYTHON := /usr/bin/python3
# The locked orjson's wheel for 3.15 needs glibc 2.39. Without a wheel pip needs Rust, so such a Python comes last.
WHEELS := import platform, sys; name, version = platform.libc_ver(); \
	sys.exit(sys.version_info >= (3, 15) and name == "glibc" and int(version.split(".")[1]) < 39)
PYTHON ?= $(shell exec 2>/dev/null; for wish in '$(WHEELS)' pass; do \
	for each in python3.15 python3.14 python3.13 python3.12 python3.11 python3; do \
	"$$each" -c '$(SUPPORTED); '"$$wish" || continue; \
	"$$each" -c '$(SLOW)' && $(SYSTEM_PYTHON) -c '$(SUPPORTED); $(COMPLETE)' && each=$(SYSTEM_PYTHON); echo "$$each"; exit; done; done)
BIN := .venv/bin
WORKERS ?= $(shell cores=$$(nproc 2>/dev/null || echo 1); [ $$cores -lt 4 ] && echo $$cores || echo 4)
ARGS ?=
# The versions of the dependencies: those of the lock file, or for a new .venv `lowest` or `newest`.
VERSIONS ?= locked
LOCK := requirements.lock
PINS = $(if $(filter newest,$(VERSIONS)),/dev/null,$(if $(filter lowest,$(VERSIONS)),.venv/lowest.lock,$(LOCK)))
RESOLVE = $(BIN)/python -m pip install --quiet --disable-pip-version-check uv && \
	$(BIN)/uv pip compile --quiet --no-annotate --custom-compile-command 'make lock' pyproject.toml
# The tests' aetcd takes no older grpcio.
PIN_LOWEST = echo 'grpcio>=1.66.2' | { $(RESOLVE) - --resolution lowest-direct --no-deps --output-file $(PINS); }

# Where this is set, as in many containers, each command would compile a thousand files again.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: help up down status check test coverage guards test-integration test-e2e test-changed test-upgrade test-all test-peers test-machines
.PHONY: sim sim-cluster sim-membership sim-edits chaos interruptions shortages soak gallery gallery-chaos gallery-servers fuzz mutants docs pictures kubernetes-api lock format bench clean

help:
	@awk -F ':.*## ' '/^##@ / {print gap substr($$0, 5); gap = "\n"} \
		/^[a-z0-9-]+:.*## / {printf "  make %-17s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

# One line that changes says that pip goes on; all of its words come only when it fails. The status is the last line.
SHOW := awk -v moves="$$(test -t 2 && echo 1)" ' \
	/^exit [0-9]+$$/ { status = $$2; next } \
	{ said[NR] = $$0 } \
	moves && /^ *(Collecting|Downloading|Building|Installing|Preparing)/ { printf "\r\033[K  %.70s", $$0; fflush() } \
	END { if (moves) printf "\r\033[K"; if (status) for (i = NR - 20; i < NR; i++) print said[i]; exit status }'
INSTALL = { PIP_CONSTRAINT=$(PINS) PIP_BUILD_CONSTRAINT=$(PINS) \
	$(BIN)/python -m pip install --disable-pip-version-check --progress-bar off $(1) 2>&1; \
	echo "exit $$?"; } | $(SHOW)

# Debian and Ubuntu have ensurepip and the headers in packages of their own, one for each version of Python.
VERSIONED = $$($(PYTHON) -c 'import sys; print("python%d.%d" % sys.version_info[:2])')
WITHOUT_VENV = { $(PYTHON) -c 'import ensurepip, venv' 2>/dev/null || printf '%s\n' \
	"$(PYTHON) cannot make a virtual environment. On Debian and Ubuntu, type:" \
	"  sudo apt-get install -y $(VERSIONED)-venv && make $(MAKECMDGOALS)" >&2; exit 1; }
WITHOUT_EXTENSION = set -- control_plane/api/native/*.so; test -e "$$1" || \
	echo "note: Balsa runs without its optional C extension; $(BIN)/balsa doctor says what to type for it"

# An installation is a transaction. One runs at a time, .venv/.before has hard links to what worked, and that comes back
# after a failure, or with the next installation after a kill.
PARTS := bin lib pyvenv.cfg
ROLL_BACK = for each in $(PARTS); do test ! -e .venv/.before/$$each || { rm -rf .venv/.scrap; \
	mv .venv/$$each .venv/.scrap 2>/dev/null; mv .venv/.before/$$each .venv/; }; done; rm -rf .venv/.before .venv/.scrap
BEGIN = exec 9<.; if command -v flock >/dev/null && ! flock -n 9; then echo "waiting for another make"; flock 9; fi; \
	$(ROLL_BACK); if $(IS_HERE) && test -e $@ && test -z "$$(find $(filter-out again,$^) -newer $@)"; then exit; fi; \
	trap 'trap "" HUP INT TERM; $(ROLL_BACK)' EXIT; trap 'exit 130' HUP INT TERM; mkdir -p .venv/.scrap; \
	for each in $(PARTS); do test ! -e .venv/$$each || cp -al .venv/$$each .venv/.scrap/ 2>/dev/null \
		|| cp -a .venv/$$each .venv/.scrap/ || exit; done; mv .venv/.scrap .venv/.before
COMMIT = mv .venv/.before .venv/.scrap && touch $@
# A virtual environment cannot be moved or copied. Releases up to 0.5 left .unfinished in one that was interrupted.
IS_HERE = grep -qsF "$$(pwd -P)/.venv/" .venv/bin/balsa && test ! -e .venv/.unfinished
EXTRA = import sys, tomllib; listed = tomllib.load(sys.stdin.buffer)["project"]["optional-dependencies"][sys.argv[1]]; \
	print(*(each for each in listed if not each.startswith(tuple(sys.argv[2:]))), sep="\n")
# Plain `make test` does not wait for these.
LINTERS := mypy ruff types-

.PHONY: again
.venv/.run: pyproject.toml $(wildcard $(LOCK) control_plane/api/native/*.[ch]) $(shell $(IS_HERE) || echo again)
	@test -n "$(PYTHON)" || { printf '%s\n' "Balsa needs Python 3.11 to 3.15, and none is on the PATH. uv fetches one; type:" \
		$(if $(shell command -v uv),,'  curl -LsSf https://astral.sh/uv/install.sh | sh && export PATH="$$HOME/.local/bin:$$PATH"') \
		'  uv python install 3.13 && make $(MAKECMDGOALS) PYTHON="$$(uv python find 3.13)"' >&2; exit 1; }
	@$(BEGIN); echo "installing into .venv: this takes about a minute"; \
	$(IS_HERE) && $(BIN)/python -m pip --version >/dev/null 2>&1 || \
		{ rm -rf $(addprefix .venv/,$(PARTS)) && $(PYTHON) -m venv .venv >/dev/null; } || $(WITHOUT_VENV); \
	$(BIN)/python -m pip uninstall --yes balsa >/dev/null 2>&1; rm -rf balsa.egg-info; \
	if $(if $(filter lowest,$(VERSIONS)),$(PIN_LOWEST) &&) $(call INSTALL,--editable .); then \
		$(WITHOUT_EXTENSION); rm -f .venv/.unfinished; $(COMMIT); \
	else $(ROLL_BACK); test -e $@ && $(IS_HERE) && $(BIN)/balsa --version >/dev/null 2>&1 && \
		echo "warning: .venv could not be updated; going on with what was installed before" >&2; fi

# Only the tools are installed, so Balsa goes on working meanwhile. Few of their files are imported, and compiling all of
# them takes longer than the rest.
.venv/.dev .venv/.test .venv/.docs: .venv/.%: .venv/.run
	@$(BEGIN); echo "installing the $(if $(filter docs,$*),manual's,test) tools into .venv"; \
	$(BIN)/python -c '$(EXTRA)' $(if $(filter test,$*),dev $(LINTERS),$*) <pyproject.toml >$@.txt && \
	$(call INSTALL,--no-compile --requirement $@.txt) && $(COMMIT) $(if $(filter dev,$*),.venv/.test)

.PHONY: on-linux
on-linux:
	@test "$$(uname -s)" = Linux || { printf '%s\n' "A cluster needs Linux. Run Balsa in a container: see docs/guides/container.md" \
		"Only balsa envtest runs on this system; for that, type: pipx install ." >&2; exit 1; }

# File by file, so that the fixtures of a file are set up once. Only bench/ has a use for the plugin.
PARALLEL = -n $(WORKERS) --dist loadfile --no-loadscope-reorder -p no:benchmark
# One more worker than cores fills the time in which tests wait.
SHARDS = --shards -n $(if $(filter file,$(origin WORKERS)),$$(($(WORKERS) + 1)),$(WORKERS)) -p no:benchmark -p no:hypothesispytest
CHOSEN = $(filter -k% -m% tests%,$(ARGS))

##@ First steps

up: on-linux .venv/.run ## install Balsa and start a three-node cluster
	@$(BIN)/balsa up $(ARGS)

status: ## show the cluster's processes
	@$(BIN)/balsa --version >/dev/null 2>&1 || { echo "Balsa is not installed here; make up installs and starts it" >&2; exit 1; }
	@$(BIN)/balsa status

# Without a virtual environment that works, any Python ends what runs.
down: ## stop the cluster and keep its data
	@if $(BIN)/balsa --version >/dev/null 2>&1; then $(BIN)/balsa down $(ARGS); \
	else $(PYTHON) -m cluster.stop $(ARGS); fi

test: .venv/.$(if $(CHOSEN),dev,test) ## run the quick tests, which need only Python (chosen ones of any tier: ARGS="-k name")
	@$(BIN)/pytest $(if $(CHOSEN),$(PARALLEL),--tier=quick --costly=without $(SHARDS)) $(ARGS)

bench: .venv/.dev ## print one table in about three minutes, then run the longer benchmarks (only the table: ARGS=quick)
	@$(BIN)/python -m bench $(ARGS)

##@ Before a commit

check: .venv/.dev ## check style, types, layout and the direction of imports
	@$(BIN)/ruff check .
	@$(BIN)/ruff format --check .
	@$(BIN)/mypy
	@$(BIN)/lint-imports
	@$(BIN)/pytest --quiet tests/test_structure.py

format: .venv/.dev ## format the code
	@$(BIN)/ruff format .
	@$(BIN)/ruff check --fix .

test-changed: .venv/.dev ## run the tests of the folders that differ from upstream (ARGS=node/dns, ARGS=--since=HEAD~3)
	@$(BIN)/python -m tests.gate changed $(ARGS)

##@ Longer tests

test-integration: .venv/.dev ## run the tests with real stores, API servers, containers and registries
	@$(BIN)/pytest --tier=integration $(PARALLEL) $(ARGS)

test-e2e: .venv/.dev ## run the end-to-end and conformance tests, on one cluster at a time, rootless first
	@$(BIN)/python -m tests.rootless_first $(ARGS)

test-upgrade: .venv/.dev ## open what earlier releases have stored; needs the git history
	@$(BIN)/pytest --tier=upgrade $(ARGS)

# Status 5 is that ARGS chose no test of that tier.
test-all: .venv/.dev ## run all four tiers, one after the other
	@export BALSA_TEST_EVERY_KUBECTL=1; failed=; for tier in quick integration e2e upgrade; do \
		case $$tier in quick|integration) workers="$(PARALLEL)" ;; *) workers= ;; esac; \
		case $$tier in e2e) program="python -m tests.rootless_first" ;; *) program="pytest --tier=$$tier" ;; esac; \
		$(BIN)/$$program --all-tiers $$workers $(ARGS) || [ $$? = 5 ] || failed="$$failed $$tier"; \
	done; [ -z "$$failed" ] || { echo "tiers that failed:$$failed" >&2; exit 1; }

test-peers: .venv/.dev ## compare Balsa with the real programs, such as kube-apiserver and containerd
	@$(BIN)/pytest --tier=peers $(ARGS)

test-machines: .venv/.dev ## try the table of hosts and a user's first hour, in Debian machines (ARGS=ubuntu)
	@$(BIN)/python -m tests.machines $(ARGS)

gallery: .venv/.dev ## sweep the example operators, each with its bug (the repaired ones: ARGS="--twins 1")
	@$(BIN)/python -m tests.examples.operators.gallery $(ARGS)

gallery-chaos: .venv/.dev ## run balsa chaos on example applications, each with its weakness (with their twins: ARGS="--both --jobs 4")
	@$(BIN)/python -m tests.examples.applications.gallery $(ARGS)

gallery-servers: .venv/.dev ## the same with real servers and frameworks; needs Go, Maven, npm, Redis and PostgreSQL
	@$(BIN)/python -m tests.examples.servers.gallery $(ARGS)

##@ Simulations

sim: .venv/.dev ## simulate stores with faults, from seeds (ARGS="--minutes 30", "--seed N --trace", --exhaustive)
	@$(BIN)/python -m tests.sim.store $(ARGS)

sim-cluster: .venv/.dev ## simulate a whole cluster under faults, for 100 seeds (ARGS="--seed N --trace")
	@$(BIN)/python -m tests.sim.cluster $(ARGS)

sim-membership: .venv/.dev ## simulate machines that join, leave and fail, for 10,000 seeds (ARGS="--seed N")
	@$(BIN)/python -m tests.sim.membership $(ARGS)

sim-edits: .venv/.dev ## edit a project as people do and check each balsa up, for 1,000 seeds (ARGS="--seed N")
	@$(BIN)/python -m tests.sim.edits $(ARGS)

##@ Faults on real processes

chaos: .venv/.dev ## kill and disturb a real store under load, and check its answers (ARGS=--minutes=30)
	@$(BIN)/python -m tests.chaos $(ARGS)

interruptions: .venv/.dev ## kill each command at each of its steps, and check the next one (ARGS="-k move_data")
	@BALSA_TEST_EVERY_STEP=1 $(BIN)/python -m pytest -s --timeout=0 tests/cluster/state/test_intents.py tests/e2e/test_killed_commands.py \
		tests/e2e/lost_machines.py $(ARGS)

shortages: .venv/.dev ## take disk space, PIDs, memory and more from real clusters; needs root (ARGS="-k inodes")
	@BALSA_TEST_EVERY_SHORTAGE=1 $(BIN)/python -m pytest -n $(WORKERS) tests/shortages $(ARGS)

soak: .venv/.dev ## work on one cluster for an hour, and fail if anything grows; needs root (ARGS=--minutes=10)
	@$(BIN)/python -m tests.soak $(ARGS)

fuzz: .venv/.dev ## test the C extension under AddressSanitizer, then fuzz the parsers (ARGS="--target http2")
	@$(BIN)/python -m tests.fuzz.native
	@$(BIN)/pip install --quiet --disable-pip-version-check atheris
	@$(BIN)/python -m tests.fuzz $(ARGS)

##@ The quality of the tests

coverage: .venv/.dev ## run the quick tests, and fail on code that they leave out (some files: ARGS=certs/ca.py)
	@$(BIN)/python -m tests.reach $(if $(filter-out -%,$(ARGS)),,$(PARALLEL)) $(ARGS)

guards: .venv/.dev ## fail if a mutant of a file that guards trust or data survives (some files: ARGS=store/raft)
	@$(BIN)/python -m tests.guards $(ARGS)

mutants: .venv/.dev ## measure how many random mutants the quick tests kill (ARGS="--seed N --count 200 store")
	@$(BIN)/pip install --quiet --disable-pip-version-check 'cosmic-ray~=8.9'
	@$(BIN)/python -m tests.mutation $(ARGS)

##@ Maintenance

# An incremental build would miss a link that a change of another page has broken.
docs: .venv/.docs ## build the manual as a site with search, in build/docs; a broken link fails it
	@rm -rf build/docs
	@$(BIN)/sphinx-build --quiet --fail-on-warning --nitpicky docs build/docs
	@echo "open build/docs/index.html"

pictures: .venv/.dev ## take the pictures of the docs again; needs Chromium and pngquant
	@$(BIN)/python -m tests.cluster.dashboard.pictures

kubernetes-api: .venv/.dev ## derive the protobuf table with Go, or list what a later Kubernetes adds (ARGS=1.38.0)
	@$(BIN)/python -m tests.kubernetes_api $(ARGS)

# It needs no installation, which an outdated lock file would prevent. The build of a checkout needs `editables`.
lock: ## write requirements.lock for every supported Python (with newer versions: ARGS=--upgrade)
	@test -e $(BIN)/python || $(PYTHON) -m venv .venv
	@echo editables | { $(RESOLVE) - --all-extras --universal --python-version 3.11 --output-file $(LOCK) $(ARGS); }

clean: down ## delete everything that was installed and built
	rm -rf .venv build *.egg-info control_plane/api/_build control_plane/api/native/*.so
