# Dataprism. `make demo` and `make test` do all set-up themselves on Debian 12 or 13 with Swift 6.3.
SHELL := /bin/bash
PORT ?= 7070
BOARD_PORT ?= 8070
# The targets use the working build, unless they name the optimised one.
export DATAPRISM_BUILD = .build-working
OPTIMISED = build package image dist install test-all simulate mutants chaos oracle bench bench-peers
$(OPTIMISED): DATAPRISM_BUILD = .build

# These are checked before anything is built.
ifneq ($(and $(filter demo,$(MAKECMDGOALS)),$(filter-out kafka,$(LOG))),)
  $(error LOG=$(LOG) is unknown; use LOG=kafka, or leave it out)
endif
ifneq ($(filter dist test-all,$(MAKECMDGOALS)),)
  ifneq ($(shell . /etc/os-release && echo "$$ID $$VERSION_ID"),debian 12)
    $(error make dist and make test-all need Debian 12, whose libraries go into the archive. Use a container of swift:6.3-bookworm)
  endif
endif

.DEFAULT_GOAL := help
.PHONY: help setup working build package image npm dist install demo demo-board demo-release demo-connectors quick test test-all oracle check format simulate mutants chaos bench bench-peers clean

help: ## lists the targets
	@grep -hE '^([a-z-]+:.*)?## ' $(MAKEFILE_LIST) | sed -E 's/(:.*)?## /\t/' | expand -t 16

setup: ## installs the system packages that building and testing need. Then plain swift build and swift test work, too
	@scripts/setup build lint test
	@folder=.build/$$(uname -m)-unknown-linux-gnu/debug && scripts/librdkafka $$folder && scripts/parquet $$folder

working: ## builds .build-working/release/dataprism, in which only the engine is optimised: for the demo, tests and daily work
	@scripts/setup build
	@scripts/build

build: ## builds the optimised .build/release/dataprism
## LIBRDKAFKA=system uses the system's librdkafka, and fetches no current one.
## PARQUET=none leaves out Arrow's libraries, which Parquet needs.
	@scripts/setup build
	@scripts/build

package: build ## makes a Debian package that needs no Swift: apt install ./dataprism_*.deb
	@scripts/setup package
	@packaging/deb

image: build ## makes an OCI image of that package, for Docker, Podman and Kubernetes
	@scripts/setup package image
	@made=$$(packaging/deb) && packaging/image "$${made%% *}"

npm: ## makes the npm package of the TypeScript client, without a build: npm install ./dataprism-*.tgz
	@scripts/setup npm
	@packaging/npm .

dist: build ## fills dist/ with an archive and a wheel for any current Linux, the Debian package, the image, the npm package, licences and checksums
	@scripts/setup package image npm dist
	@packaging/dist dist

PREFIX ?= /usr/local
install: TARGET = $(abspath $(patsubst ~%,$(HOME)%,$(PREFIX)))
install: build ## installs the command, its manual, completions, a systemd unit and an example below PREFIX (/usr/local)
	@folder=$$(mktemp -d) && trap 'rm -rf "$$folder"' EXIT && \
	  packaging/link "$$folder/dataprism" && packaging/stage "$$folder/dataprism" "$(TARGET)" "$(DESTDIR)"
	@echo "$(DESTDIR)$(TARGET)/bin/dataprism"

demo: working ## boots three nodes with examples/auctions.sql, adds one, kills one, and shows that the views stay right
## PORT=7070 is the console's port. If it is taken, the demo names another.
## LOG=kafka keeps the log on a broker.
	@scripts/setup demo
	@exec scripts/demo $(if $(LOG),--kafka --data data/demo-kafka) --http $(PORT)

demo-board: working ## starts examples/task-board: PostgreSQL, a node, and a live web page for two tenants on BOARD_PORT (8070)
	@scripts/setup board npm
	@exec scripts/demo-board --port $(BOARD_PORT)

demo-release: working ## shows a release that is blocked, mended, switched and rolled back, while queries run
	@exec scripts/demo-release

demo-connectors: working ## starts PostgreSQL, RabbitMQ, Mosquitto, Redis and an API, and runs examples/connectors.sql between them
	@scripts/setup servers
	@exec scripts/demo-connectors

# Files that are as in the last release have passed. A clone without that commit checks all.
NEW_SWIFT = { git diff --name-only --diff-filter=d 0f35608c -- 'Sources/*.swift' 'Tests/*.swift' 2>/dev/null && \
  git ls-files --others --exclude-standard '*.swift' || echo Sources Tests; }
check: ## lints Swift, TypeScript and scripts, and checks the import graph, without a build
	@scripts/setup lint
	@scripts/lint
	@Tests/Tidy/tidy
	@$(NEW_SWIFT) | xargs swift format lint --strict --parallel --recursive Package.swift

format: ## formats all Swift files
	@swift format --in-place --parallel --recursive Package.swift Sources Tests

quick: ## builds and runs only the Swift tests that FILTER names: make quick FILTER=RowStoreTests
	@scripts/quick "$$FILTER"

test: ## the first tier: the linters, short runs of the Swift tests, and each capability once with real processes
	@scripts/test --lint

test-all: ## the second tier: all tests, with the optimised build. If it is cut off or fails, the next call runs only what has not passed
	@scripts/setup build test-all
	@Tests/Compatibility/upgrade --build
	@scripts/test --lint --all --resume

SEEDS ?= 2000
simulate: ## simulates SEEDS clusters from seeds 0 on, and prints what occurred
	@scripts/setup build
	@scripts/build Simulate
	@SWIFT_BACKTRACE=enable=no .build/release/Simulate $(SEEDS)

mutants: ## plants each mistake of Mutant.swift in the simulated clusters, and prints which of SEEDS seeds catches it
	@scripts/setup build
	@scripts/build Simulate
	@SWIFT_BACKTRACE=enable=no .build/release/Simulate --mutants $(SEEDS)

MINUTES ?= 60
chaos: build ## the third tier: searches for new faults from fresh seeds, for MINUTES (60); with OPTIONS, runs only chaos/run
ifdef OPTIONS
	@chaos/run $(OPTIONS)
else
	@scripts/setup test test-all
	@scripts/build Simulate LogStress
	@chaos/all --minutes $(MINUTES)
endif

oracle: ## compares everything with PostgreSQL at length: 100 000 expressions, 5 000 queries, TPC-H at scale 0.1
	@scripts/setup build test
	@scripts/build dataprismPackageTests
	@ORACLE=full SWIFT_BACKTRACE=enable=no .build/release/dataprismPackageTests.xctest --testing-library swift-testing --filter OracleTests

bench: build ## runs the benchmarks and prints them beside the peers' figures
	@scripts/build LogStress
	@scripts/setup bench
	@bench/run

bench-peers: build ## runs the same jobs on Dataprism, Flink (needs Java 17), DuckDB and PostgreSQL, in turn
	@scripts/setup test test-all bench
	@bench/run peers
	@bench/run peers nexmark

clean: ## removes what was built, the tools of tests and linters, and the demo's data
	@rm -rf .build .build-* .ruff_cache data bench/data dist dataprism_*.deb dataprism_*.oci.tar dataprism-*.tgz
