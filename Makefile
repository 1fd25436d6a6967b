# Two commands do all the set-up on a machine with Python 3.11+ and make:
#   make demo    runs the demo study, prints its table and writes its report
#   make test    runs the quick tests; `make validate` runs all the others
PYTHON ?= python3
BIN := .venv/bin
INSTALL_UV := $(BIN)/python -m pip install --quiet --upgrade --target build/uv uv
UV := build/uv/bin/uv

.PHONY: demo test quick evidence tolerant validate specification mutants lint lowest docs benchmarks pictures studies release clean
.DEFAULT_GOAL := demo

demo: .venv/product
	$(BIN)/quorbit demo

# Tests start hundreds of Python processes, which would each compile everything where bytecode is not kept.
test quick evidence tolerant validate mutants release: export PYTHONDONTWRITEBYTECODE =
# Both cores run tests, and idle threads of OpenBLAS spin.
test quick evidence tolerant validate mutants release: export OPENBLAS_NUM_THREADS = 1

# Tests of real processes in real time run one after the other, without others beside them. Something else that the machine
# does can still make one fail, so that it is tried again, and named in the summary.
IN_REAL_TIME := -m pytest --reruns 1 -rR --cpu-report tests/realtime

# Both parts print where their CPU time went.
test: quick
	$(BIN)/python $(IN_REAL_TIME) -m "realtime and not validate"

quick: .venv/ready
	$(BIN)/python -m pytest -n 2 --dist worksteal --cpu-report -m "not realtime and not validate"

# The slow tests that CI runs, apart from those in real time. With FUZZ_RUNS below 100, they draw fewer cases: see
# tests/cases.py. FUZZ_SEED=N draws others.
evidence: export FUZZ_RUNS ?= 20
evidence: export QUORBIT_EXAMPLES = all
evidence: .venv/ready
	$(BIN)/python -m pytest -n 2 --dist worksteal --cpu-report -m "(validate or drawn) and not full and not realtime"

# The long tests in real time that also hold on a busy machine; CI runs them.
tolerant: .venv/ready
	$(BIN)/python $(IN_REAL_TIME) -m "validate and tolerant"

# Every slow test at full size, and then new random cases for FRESH_MINUTES=10, from the seed FUZZ_SEED or the time.
# MINUTES=15 starts no case after that time. The next call continues, also after an interruption.
validate: .venv/ready build/specification/ready
	$(BIN)/python -m tests.validate $(MINUTES:%=--minutes %) $(FRESH_MINUTES:%=--fresh-minutes %) $(FUZZ_SEED:%=--seed %)

# Replays the traces of Gasper's fork choice into Ethereum's executable specification; about five CPU-minutes. That pins its
# dependencies and refuses Python 3.15, so it has an environment of its own. The other tests only replay the same traces
# into Quorbit.
specification: .venv/ready build/specification/ready
	$(BIN)/python -m pytest -n 2 tests/consensus/test_gasper_specification.py

ORACLE := tests/consensus/gasper_oracle
build/specification/ready: $(ORACLE)/requirements.txt $(ORACLE)/.python-version | .venv/product
	$(INSTALL_UV)
	$(UV) venv --quiet --clear --no-project --python $$(cat $(ORACLE)/.python-version) build/specification
	$(UV) pip install --quiet --python build/specification/bin/python --requirement $<
	touch $@

# Breaks each rule of tests/mutants/catalogue.toml, and shows which of CI's tests notices it. MUTANTS=--sample runs only
# CI's sample, and MUTANTS=--fuzz also shows what the fuzzer finds.
mutants: .venv/ready
	$(BIN)/python -m tests.mutants $(MUTANTS)

# The formatter and ruff read everything, mypy the source alone.
lint: .venv/ready
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/mypy

# The oldest versions that pyproject.toml allows run the examples too, and one of them on nodes; some 50 s.
lowest: .venv/ready
	$(INSTALL_UV)
	$(UV) venv --quiet --clear --python $(BIN)/python .venv/lowest
	$(UV) pip install --quiet --python .venv/lowest/bin/python --resolution lowest-direct --editable .
	.venv/lowest/bin/python tests/all_examples.py
	.venv/lowest/bin/quorbit run smoke --bus mqtt --clock stepped --broker amqtt --set duration_s=1 --out .venv/lowest/run

# The pages as a site that needs nothing from elsewhere: build/site/index.html. A link that leads nowhere stops it.
docs: .venv/docs
	$(BIN)/sphinx-build --quiet --fail-on-warning --keep-going --nitpicky -c docs/site -d build/doctrees . build/site
	@echo "build/site/index.html"

.venv/docs: .venv/ready
	$(BIN)/python -m pip install --quiet --no-compile --group docs
	touch $@

# Runs the last release, or BASELINE=COMMIT, and the working tree in turn. JOBS=quick runs only some jobs.
# WRITE=1 puts the figures into benchmarks/README.md.
benchmarks: .venv/ready
	$(BIN)/python -m benchmarks $(JOBS) $(if $(BASELINE),--baseline $(BASELINE)) $(if $(WRITE),--write)

# pip would compile on one core, and the libraries' own tests too. What fails here is compiled when it is imported.
COMPILE := $(BIN)/python -m compileall -qq -j 0 -x '/site-packages/.*/tests/' .venv/lib || true

# Only what users need. What an earlier attempt left unfinished is made anew.
# Quorbit runs on Python 3.15. An older Python only installs uv, which finds that version or downloads it.
RECENT := import sys; sys.exit(sys.version_info < (3, 15))
.venv/product: pyproject.toml
	@$(BIN)/python -c 'import pip; $(RECENT)' 2>/dev/null || { \
	$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null || { \
		echo "Quorbit needs Python 3.15: install it, then say which it is, as in make PYTHON=python3.15" >&2; \
		exit 1; }; \
	$(PYTHON) -c 'import ensurepip, venv' 2>/dev/null || { \
		echo "$(PYTHON) lacks its module venv: install it, on Debian and Ubuntu with apt install python3-venv" >&2; \
		exit 1; }; \
	$(PYTHON) -m venv --clear .venv; }
	@$(BIN)/python -c '$(RECENT)' || { $(INSTALL_UV) && $(UV) venv --clear --seed --python 3.15 .venv; }
	@# Otherwise setuptools warns of folders called quorbit in every folder that one works in.
	PYTHONWARNINGS="ignore:Editable installation" \
		$(BIN)/python -m pip install --quiet --no-compile --editable .
	@$(COMPILE)
	touch $@

# The developers' tools too.
.venv/ready: .venv/product
	$(BIN)/python -m pip install --quiet --no-compile --group dev
	@$(COMPILE)
	touch $@

# The README's picture; it needs Chromium.
pictures: .venv/ready
	$(BIN)/python -m benchmarks.pictures

# The tables and charts of studies in docs/, where their results have changed. STUDIES=--all repeats every study,
# STUDIES=--probe only names those that have changed, and STUDIES="power lasers" looks only at those.
studies: .venv/ready
	$(BIN)/python -m benchmarks.studies $(STUDIES)

# The checks of a release, as tests/releases/README.md describes. STEPS="studies install" runs only those.
release: .venv/ready build/specification/ready
	$(BIN)/python -m tests.releases.check $(STEPS)

clean:
	rm -rf .venv build *.egg-info
