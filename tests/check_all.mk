# The gate of a release, and the checks beyond it. The Makefile includes this file.
.PHONY: check-release check-all check-tests check-proofs check-searches check-mutants

check-all: check-release check-tests check-proofs check-searches check-mutants ## run every check, for hours and with 11 GiB; `make -k check-all` goes on after a failure

# Each check leaves a stamp, so a second run repeats only what has not passed since its sources changed.
DONE := build/checked
stamps = $(addprefix $(DONE)/,$(1))
OF_DEPENDENCIES := dependencies-lowest-direct dependencies-highest
TESTS := $(call stamps,ci quick-tests slow-tests long-tests stateful manual $(OF_DEPENDENCIES))
PROOFS := $(call stamps,proofs lemmas prover-tests)
SEARCHES := $(call stamps,features five-servers refinement model-tests checker-tests)
MUTANTS_OF_RULES := $(call stamps,rule-mutants proof-mutants mechanical-1 mechanical-2 ladder edits dead-ends other-edits)
MUTANTS_OF_CODE := $(call stamps,code-mutants stateful-mutants)

# The stamp of run-NAME has the date of its start, so that an edit during the check outdates it.
# The second line of `times` has the CPU time of the shell's children, as in "1m2.5s 0m0.3s".
$(TESTS) $(PROOFS) $(SEARCHES) $(MUTANTS_OF_RULES) $(MUTANTS_OF_CODE): requirements.lock | $(VENV)/with-test
	@mkdir -p $(DONE) && touch $@.began
	@$(MAKE) --no-print-directory run-$(@F) && mkdir -p $(DONE) && times > $@.times
	@awk -F '[ms]' 'END { printf "%.0f CPU seconds\n", 60 * ($$1 + $$3) + $$2 + $$4 }' $@.times > $@.new
	@touch -r $@.began $@.new && mv $@.new $@ && rm $@.began $@.times

# What each check reads.
sources = $(shell find $(1) -type f ! -path '*/__pycache__/*' ! -path '*/built/*')
OF_CHECKER := $(call sources,spec model_check) impl/__init__.py impl/control_groups.py impl/deferred_signals.py
NOT_IN_SEARCH := $(addprefix model_check/,raft/proof/% raft/variant/% cli/prove/% small.py raft/mutants/%.toml)
FINDING_EDITS := $(addprefix model_check/raft/proof/,__init__.py symbolic/__init__.py) \
	$(call sources,model_check/raft/proof/symbolic/coverage)
OF_SESSIONS := impl/consensus/__init__.py impl/consensus/sessions.py impl/machine.py
OF_TESTS := $(call sources,tests/support/checker tests/support/spec) tests/conftest.py \
	tests/mutants/__init__.py impl/testing/monitors/properties.py
$(call stamps,features five-servers): $(filter-out $(NOT_IN_SEARCH),$(OF_CHECKER)) $(FINDING_EDITS) \
	$(call sources,benchmarks/checker) benchmarks/common.py
$(PROOFS) $(MUTANTS_OF_RULES) $(call stamps,refinement model-tests checker-tests): $(OF_CHECKER)
$(call stamps,proofs): $(OF_SESSIONS) $(wildcard tests/support/spec/proved_labels.*)
$(call stamps,prover-tests): $(OF_TESTS) $(call sources,tests/proof tests/support/proof)
$(call stamps,checker-tests): $(OF_TESTS) $(call sources,tests/checker examples)
$(call stamps,model-tests ladder edits dead-ends other-edits): $(OF_TESTS) $(call sources,tests/checker/raft)
$(call stamps,mechanical-1 mechanical-2): $(addprefix tests/mutants/,__init__.py generated.py of_rules.py)
$(TESTS) $(MUTANTS_OF_CODE): $(OF_CHECKER) $(call sources,impl checked_raft examples)
$(call stamps,stateful-mutants): $(call sources,tests/mutants/*.py tests/mutants/found_at_random)
$(call stamps,ci): $(call sources,.ci) Makefile
$(call stamps,ci quick-tests slow-tests long-tests manual code-mutants $(OF_DEPENDENCIES)): \
	$(call sources,benchmarks deploy docs tests) $(wildcard *.md) pyproject.toml

check-release: $(call stamps,ci proofs rule-mutants proof-mutants stateful) ## run the gate of a release, in about two hours: CI, the proofs, the mutants of the rules, and ten minutes of stateful tests
check-tests: $(TESTS) ## run CI, the quick tests on every Python and with the lowest and newest dependencies, the slow and long ones, ten minutes of stateful tests, and build the manual
check-proofs: $(PROOFS) ## run the proofs with two seeds, check that they need each lemma, and run the prover's long tests
check-searches: $(SEARCHES) ## repeat the searches of docs/internals/exhaustive-runs.md, check refinement, and run the checker's long tests
check-mutants: $(MUTANTS_OF_RULES) $(MUTANTS_OF_CODE) ## check that the checker, the proof and the tests find the bugs that are planted for them

LONG_TESTS := $(PYTEST) -m long --failed-first
OF_EDITS := tests/checker/raft/test_variants.py tests/checker/raft/test_unexamined_code.py
on_python = PYTHON="$(1)" VENV=$(VENV)/$$(basename "$(1)")

run-ci:
	.ci/run

run-quick-tests:
	.ci/pythons | while read -r python; do $(MAKE) test $(call on_python,$$python) </dev/null || exit; done

# CI runs them on the newest Python.
run-slow-tests:
	oldest="$(OLDEST)"; $(MAKE) test-slow $(call on_python,$$oldest)

run-long-tests:
	$(LONG_TESTS) --ignore=tests/checker --ignore=tests/proof
	$(PYTEST) tests/spec --hypothesis-profile fresh

run-dependencies-%:
	"$(OLDEST)" -m venv --clear $(VENV)/$*
	$(VENV)/$*/bin/python -m pip install --quiet 'uv>=0.13'
	$(VENV)/$*/bin/uv pip install --quiet --python $(VENV)/$* --resolution $* --editable '.[test]'
	$(subst $(RUN),$(VENV)/$*/bin/python,$(PYTEST))

run-stateful: stateful
run-stateful-mutants: stateful-mutants
run-manual: docs

run-proofs:
	$(MAKE) prove
	$(RUN) -m model_check prove --seed 1 --quiet
	$(RUN) -m model_check prove --states
	$(RUN) -m model_check prove --code --seed 1 --quiet

# With the default limit, one query that cannot be proved may take 20 minutes. The first command
# shows that this limit is enough for the whole proof.
run-lemmas:
	$(RUN) -m model_check prove --limit 5 --quiet
	$(RUN) -m model_check prove --limit 5 --mutants

run-prover-tests:
	$(LONG_TESTS) tests/proof

run-features:
	$(RUN) -m benchmarks.checker.features --no-largest

run-five-servers:
	$(RUN) -m benchmarks.checker.features --largest

run-refinement:
	$(RUN) -m model_check --servers 3 --terms 3 --refinement
	$(RUN) -m model_check --servers 3 --terms 2 --profile server --refinement
	$(RUN) -m model_check --servers 3 --terms 2 --with membership --refinement
	$(RUN) -m model_check --servers 3 --terms 2 --log-length 2 --with snapshot --refinement
	$(RUN) -m model_check --servers 3 --terms 2 --log-length 3 --with snapshot,membership --refinement
	$(RUN) -m model_check --servers 3 --terms 2 --log-length 1 --with reads --refinement
	$(RUN) -m model_check --servers 3 --terms 1 --log-length 3 --with reads,membership --refinement
	$(RUN) -m model_check --servers 2 --terms 2 --log-length 2 --with reads,snapshot --refinement

run-model-tests:
	$(LONG_TESTS) tests/checker/raft $(addprefix --ignore=,$(OF_EDITS))

run-checker-tests:
	$(LONG_TESTS) tests/checker --ignore=tests/checker/raft

run-rule-mutants:
	$(RUN) -m model_check --all-mutants

run-proof-mutants:
	$(RUN) -m model_check prove --code --mutants

run-mechanical-%:
	$(RUN) -m tests.mutants.of_rules --half $*

run-ladder:
	$(LONG_TESTS) $(OF_EDITS) -k without_a_hint

# This includes the unedited rules, and so the proof for the paper's options.
run-edits:
	$(LONG_TESTS) $(OF_EDITS) -k 'not without_a_hint and not whole_ladder'

run-dead-ends:
	$(LONG_TESTS) $(OF_EDITS) -k 'whole_ladder and dead_end'

run-other-edits:
	$(LONG_TESTS) $(OF_EDITS) -k 'whole_ladder and not dead_end'

run-code-mutants:
	$(RUN) -m tests.mutants
