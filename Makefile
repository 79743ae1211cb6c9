# This Makefile provides the everyday commands. The build is defined in CMakeLists.txt and
# CMakePresets.json, and scripts/setup lists the packages that each target installs. Every test
# target ends with the line "N passed, N failed".
PREFIX ?= /usr/local
DESTDIR ?=
CONFIG ?= $(wildcard config/minimal.ini)
SECONDS_EACH ?= 60
PGO ?= off
ifeq ($(filter on off,$(PGO)),)
$(error PGO=$(PGO): expected on or off)
endif
export PATH := $(CURDIR)/build/tools/toolchain/bin:$(PATH)
RELEASE := $(if $(filter on,$(PGO)),build/pgo,build/release)
SELECTION = $(if $(T),--name '$(T)') $(if $(STAGE),--stage $(STAGE)) $(ARGS)
LATER_STAGES = $(strip $(foreach stage,slow long timing,$(findstring $(stage),$(STAGE))))
TEST_PACKAGES = $(if $(LATER_STAGES),ci,test)

.PHONY: build run test test-asan test-tsan test-long test-docker bench fuzz lint install clean \
        run-tls test-instructions bench-policies cluster demo debug format help package release \
        server test-stress test-arm64 test-chart test-kubernetes \
        docs setup-build setup-test setup-lint setup-ci setup-docker
.DEFAULT_GOAL := build

## build      Build the release version in build/release/. This is the default target.
##            PGO=on adds profile-guided optimization and uses build/pgo/, also for run, bench,
##            install and package.
## server     Like build, but without loomctl and the other tools.
ifeq ($(PGO),on)
build server:
	@scripts/setup pgo
	@scripts/build-pgo $(RELEASE)
else
build: | setup-build
	@scripts/build release
server: | setup-build
	@scripts/build release server
endif

## run        Build and run a node with CONFIG (default config/minimal.ini) and extra ARGS.
run: server
	@exec $(RELEASE)/loomcache $(CONFIG) $(ARGS)

## run-tls    Like run, but with TLS. It creates a development CA in build/tls/.
run-tls: build
	@exec scripts/run-tls $(RELEASE)/loomcache build/tls $(CONFIG) $(ARGS)

## demo       Run three nodes with a built-in workload, and print the address of the web console.
demo: build
	@scripts/setup demo
	@exec scripts/demo --build $(RELEASE) $(ARGS)

## test       Build the dev preset and run the quick tests. T=NAME selects tests, STAGE=quick,slow
##            selects stages, and ARGS is passed to pytest.
test: | setup-$(TEST_PACKAGES)
	@scripts/build dev
	@scripts/run-tests dev $(SELECTION)

## test-asan  Like test, but with AddressSanitizer and UndefinedBehaviorSanitizer.
## test-tsan  Like test, but with ThreadSanitizer and eight I/O threads.
test-asan test-tsan: test-%: | setup-$(TEST_PACKAGES)
	@scripts/build $*
	@scripts/run-tests $* $(SELECTION)

## test-stress  Run the end-to-end tests T=NAME 20 times, while their nodes are stopped at random.
test-stress: | setup-$(TEST_PACKAGES)
	$(if $(T),,$(error name the tests, as in: make test-stress T=cluster.kill_and_return))
	@scripts/build dev e2e
	@scripts/run-tests dev --only pytest --stall --repeat 20 $(SELECTION)

## debug      Build without optimization and with ASan and UBSan, in build/debug/.
debug: | setup-test
	@scripts/build debug

## cluster    Run three local nodes. ARGS=--help shows how to run one under gdb or rr.
cluster: | setup-test
	@scripts/build dev server loomctl
	@exec scripts/cluster $(ARGS)

## test-long  Run the oldest part of the long tests, or PART=NAME, or PART=all. The results are
##            recorded in docs/development/test-long.md.
test-long: | setup-test
	@scripts/test-long $(PART)

## test-docker  Test the image, compose.yaml and the Debian package. Needs Docker or root.
##              STAGE=slow selects the tests that CI runs.
test-docker: | setup-docker
	@scripts/build dev lincheck
	@scripts/run-tests dev --only pytest --stage slow,long -n0 tests/docker $(SELECTION)

## test-chart  Check the Helm chart in every mode, and the GitHub workflow. Needs no cluster.
test-chart:
	@scripts/setup helm
	@scripts/build dev server
	@scripts/run-tests dev --only pytest --stage slow -n0 tests/kubernetes tests/ci $(SELECTION)

## test-kubernetes  Run the chart on a real Kubernetes on this machine. Needs root and cgroup v1.
test-kubernetes:
	@scripts/setup kubernetes
	@scripts/build dev
	@scripts/run-tests dev --only pytest --stage long -n0 tests/kubernetes $(SELECTION)

## test-arm64  Cross-build for arm64, and run the unit tests and a cluster under qemu-user. This is
##             the part arm64 of test-long.
test-arm64:
	@scripts/setup arm64
	@scripts/test-long arm64

## test-instructions  Compare the instructions per command with the recorded baseline.
test-instructions: | setup-build
	@scripts/build release
	@scripts/setup valgrind
	@tests/bench/instructions --check build/release || [ $$? = 77 ]

## bench      Benchmark LoomCache against Redis, Valkey, memcached and etcd.
bench: build
	@scripts/setup bench
	@tests/bench/run $(RELEASE) $(ARGS)

## bench-policies  Measure each eviction policy (miss ratio, CPU, memory), the longest pause
##                 during a policy change, the overhead of the plugin API and the advisor's error.
bench-policies: build
	@scripts/setup bench
	@cmake --build $(RELEASE) --target policy_cost policy_misses advisor_replay
	@scripts/policy-table $(RELEASE)
	@tests/bench/advisor $(RELEASE)
	@$(RELEASE)/policy_cost $(RELEASE)
	@tests/bench/policy_instructions $(RELEASE)
	@tests/bench/policies $(RELEASE)
	@tests/bench/instructions $(RELEASE)

## docs       Build the documentation as a searchable site in build/site/.
docs:
	@scripts/setup docs
	@mkdocs build
	@echo "To read and search the site, run: python3 -m http.server -b 127.0.0.1 -d build/site"

## fuzz       Run each fuzzer for SECONDS_EACH seconds (default 60).
fuzz:
	@scripts/setup fuzz
	@scripts/fuzz $(SECONDS_EACH)

## lint       Check for gcc and clang warnings, and run the linters and the style checks.
lint: | setup-lint
	@scripts/lint

## format     Format the C files with clang-format.
format: | setup-lint
	@scripts/format

## install    Install into DESTDIR and PREFIX (default /usr/local).
install: build
	@DESTDIR="$(DESTDIR)" cmake --install $(RELEASE) --prefix "$(PREFIX)"

## package    Build the Debian package in build/release/package/.
package: build
	@scripts/setup package
	@cd $(RELEASE) && cpack --config CPackConfig.cmake

## release    Build the source archive, the Debian packages, the images and the chart in
##            build/dist/. Needs Docker or root. See docs/development/releasing.md.
release:
	@scripts/release --tag '$(TAG)' --registry '$(REGISTRY)'

## clean      Remove all builds, but keep the tools in build/tools/.
clean:
	@rm -rf $(addprefix build/,dev debug release pgo asan tsan fuzz coverage lint-* cluster steps)
	@rm -rf build/arm64 build/site build/dist

## help       Print this list.
help:
	@sed -n 's/^## //p' Makefile

setup-build setup-test setup-lint setup-ci setup-docker: setup-%:
	@scripts/setup $*
