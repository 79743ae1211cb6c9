# The commands people type. The build itself is CMakeLists.txt and CMakePresets.json; what a target
# installs is named by scripts/setup. Every test target ends with a line "N passed, N failed".
PREFIX ?= /usr/local
DESTDIR ?=
CONFIG ?= $(wildcard config/minimal.ini)
SECONDS_EACH ?= 60

ifneq ($(shell command -v ccache),)
export CMAKE_C_COMPILER_LAUNCHER ?= ccache
endif

.PHONY: build run test test-asan test-tsan test-long test-docker bench fuzz lint install clean \
        run-tls test-instructions bench-policies cluster debug format help package \
        setup-build setup-dev setup-test setup-long setup-docker
.DEFAULT_GOAL := build

## build      the release build, in build/release/ (the default)
build: build/release/build.ninja
	@cmake --build build/release

## run        build, then serve with CONFIG (config/minimal.ini); further arguments in ARGS
run: build
	@exec build/release/loomcache $(CONFIG) $(ARGS)

## run-tls    the same with TLS, by a development authority that it makes in build/tls/
run-tls: build
	@exec scripts/run-tls build/release/loomcache build/tls $(CONFIG) $(ARGS)

## test       build the dev preset and run the tests; T=NAME: only that one; T=all: the sweeps too
test: build/dev/build.ninja | setup-test
	@cmake --build build/dev
	@scripts/run-tests dev $(if $(T),'$(T)')

## test-asan  the same with address and undefined-behaviour sanitizers
## test-tsan  the same with the thread sanitizer
test-asan test-tsan: test-%: build/%/build.ninja | setup-test
	@cmake --build build/$*
	@scripts/run-tests $* $(if $(T),'$(T)')

## debug      a build without optimisation and with ASan and UBSan, in build/debug/
debug: build/debug/build.ninja
	@cmake --build build/debug

## cluster    three nodes on this machine; ARGS=--help says how to put one under gdb or rr
cluster: build/dev/build.ninja
	@cmake --build build/dev
	@exec scripts/cluster $(ARGS)

## test-long  what takes longer than a coffee; the result is recorded in docs/test-long.md
test-long: build build/dev/build.ninja | setup-long
	@cmake --build build/dev
	@scripts/test-long '$(ARGS)'

## test-docker  image, compose and package, as in docs/guides/docker.md; needs an engine or root
test-docker: build/dev/build.ninja | setup-docker
	@cmake --build build/dev --target lincheck
	@tests/docker/run $(ARGS) || [ $$? = 77 ]

## test-instructions  compare the instructions per GET and SET with the recorded baseline
test-instructions: build
	@scripts/setup valgrind
	@tests/bench/instructions --check build/release || [ $$? = 77 ]

## bench      measure beside redis, valkey, memcached and etcd
bench: build | setup-dev
	@scripts/setup bench
	@tests/bench/run build/release $(ARGS)

## bench-policies  miss ratio, CPU and memory of each policy; a swap's longest hold; the door's cost
bench-policies: build | setup-dev
	@scripts/setup bench
	@cmake --build build/release --target policy_cost policy_misses
	@scripts/policy-table build/release
	@build/release/policy_cost build/release
	@tests/bench/policy_instructions build/release
	@tests/bench/policies build/release
	@tests/bench/instructions build/release

## fuzz       each fuzzer for SECONDS_EACH (60)
fuzz: | setup-dev
	@scripts/fuzz $(SECONDS_EACH)

## lint       gcc and clang without warnings, cppcheck, include graph, style
lint: | setup-dev
	@scripts/lint

## format     lay out the C files as lint wants them
format: | setup-dev
	@scripts/format

## install    into DESTDIR and PREFIX (/usr/local)
install: build
	@DESTDIR="$(DESTDIR)" cmake --install build/release --prefix "$(PREFIX)"

## package    the Debian package, in build/release/package/
package: build
	@scripts/setup package
	@cd build/release && cpack --config CPackConfig.cmake

## clean      remove every build (not the unpacked tools)
clean:
	@rm -rf $(addprefix build/,dev debug release asan tsan fuzz engine lint-* cluster steps)

## help       this list
help:
	@sed -n 's/^## //p' Makefile

build/release/build.ninja: | setup-build
$(patsubst %,build/%/build.ninja,dev debug asan tsan): | setup-dev

build/%/build.ninja: CMakePresets.json
	@cmake --preset $*
	@touch $@
	@[ $* != dev ] || ln -sf build/dev/compile_commands.json .

setup-build:
	@scripts/setup build

setup-dev: | setup-build
	@scripts/setup dev

setup-test: | setup-dev
	@scripts/setup test

setup-docker: | setup-dev
	@scripts/setup docker

setup-long: | setup-test setup-docker
	@scripts/setup libraries
