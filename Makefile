# Dataprism. `make demo` and `make test` do all set-up themselves on Debian 12 with Swift 6.3.
SHELL := /bin/bash
PORT ?= 7070
BIN = .build/release
QUIET = 2>&1 | { grep -v 'unhandled; explicitly declare\|/CMakeLists.txt$$' || true; }
OLD_KAFKA = echo "make: the command uses the system's librdkafka, which may be too old for your brokers" >&2
NO_PARQUET = echo "make: the command cannot read or write Parquet" >&2

.DEFAULT_GOAL := help
.PHONY: help setup build debug package image dist install demo demo-connectors quick test test-all oracle check format simulate mutants chaos bench bench-peers clean

help: ## lists the targets
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 16

setup: ## installs the system packages that building and testing need
	@scripts/setup build test

build: ## builds the command, as .build/release/dataprism, with a current librdkafka and Arrow beside it; LIBRDKAFKA=system, PARQUET=none: without
	@scripts/setup build
	@set -o pipefail; scripts/swift build -c release --product dataprism $(QUIET)
	@scripts/librdkafka $(BIN) || $(OLD_KAFKA)
	@scripts/parquet $(BIN) || $(NO_PARQUET)

debug: ## builds the command without optimisation, as .build-quick/debug/dataprism
	@scripts/setup build
	@set -o pipefail; scripts/swift build --scratch-path .build-quick --product dataprism $(QUIET)
	@scripts/librdkafka .build-quick/debug || $(OLD_KAFKA)
	@scripts/parquet .build-quick/debug || $(NO_PARQUET)

package: build ## makes a Debian package that needs no Swift: apt install ./dataprism_*.deb
	@scripts/setup package
	@packaging/deb

image: build ## makes an OCI image of that package, for Docker, Podman and Kubernetes
	@scripts/setup package image
	@made=$$(packaging/deb) && packaging/image "$${made%% *}"

dist: build ## fills dist/ with an archive and a wheel for any current Linux, the Debian package, the image, licences and checksums
	@scripts/setup package image dist
	@packaging/dist dist

PREFIX ?= /usr/local
install: TARGET = $(abspath $(patsubst ~%,$(HOME)%,$(PREFIX)))
install: build ## installs the command, its manual, completions, a systemd unit and an example below PREFIX (/usr/local)
	@folder=$$(mktemp -d) && trap 'rm -rf "$$folder"' EXIT && \
	  packaging/link "$$folder/dataprism" && packaging/stage "$$folder/dataprism" "$(TARGET)" "$(DESTDIR)"
	@echo "$(DESTDIR)$(TARGET)/bin/dataprism"

demo: build ## shows a release; then boots three nodes with examples/auctions.sql, adds one, kills one, and shows that the views stay right; LOG=kafka: on a broker
	@scripts/setup demo
	@scripts/demo-release
	@exec $(if $(filter kafka,$(LOG)),chaos/kafka.py --data data/demo-kafka) scripts/demo --data data/demo$(if $(LOG),-$(LOG)) --http $(PORT)

demo-connectors: build ## starts PostgreSQL, RabbitMQ, Mosquitto, Redis and an API, and runs examples/connectors.sql between them
	@scripts/setup servers
	@exec scripts/demo-connectors

check: setup ## lints Swift and scripts, and checks the import graph, without a build
	@scripts/lint
	@Tests/Tidy/tidy
	@swift format lint --strict --parallel --recursive Package.swift Sources Tests

format: ## formats all Swift files
	@swift format --in-place --parallel --recursive Package.swift Sources Tests

quick: ## builds and runs only the Swift tests that FILTER names, without optimisation: make quick FILTER=RowStoreTests
	@scripts/quick "$$FILTER"

test: setup check ## runs the linters, the Swift tests, and each capability with real processes
	@scripts/test

test-all: setup check ## as test, and also the long and repeated runs
	@scripts/test --all

SEEDS ?= 2000
simulate: setup ## simulates SEEDS clusters from seeds 0 on, and prints what occurred
	@set -o pipefail; scripts/swift build -c release --product Simulate $(QUIET)
	@SWIFT_BACKTRACE=enable=no $(BIN)/Simulate $(SEEDS)

mutants: setup ## plants each mistake of Mutant.swift in the simulated clusters, and prints which of SEEDS seeds catches it
	@set -o pipefail; scripts/swift build -c release --product Simulate $(QUIET)
	@SWIFT_BACKTRACE=enable=no $(BIN)/Simulate --mutants $(SEEDS)

chaos: build ## kills, stops, loads, restarts and ages clusters of real processes for some hours, and prints what it took; with OPTIONS, runs only chaos/run
ifdef OPTIONS
	@chaos/run $(OPTIONS)
else
	@chaos/figures.py
	@chaos/run --duration 600
	@chaos/run --duration 600 --log kafka
	@chaos/sinks.py --kafka --rounds 30
	@chaos/strangers.py
	@chaos/rolling.py --mixed --nodes 3
	@chaos/scaling.py
	@chaos/move_series.py --rounds 60
	@chaos/snapshots.py --rounds 40 --cluster-rounds 12
	@chaos/age
endif

oracle: setup ## compares everything with PostgreSQL at length: 100 000 expressions, 5 000 queries, TPC-H at scale 0.1
	@set -o pipefail; scripts/swift build -c release --product dataprismPackageTests $(QUIET)
	@ORACLE=full SWIFT_BACKTRACE=enable=no $(BIN)/dataprismPackageTests.xctest --testing-library swift-testing --filter OracleTests

bench: build ## runs the benchmarks and prints them beside the peers' figures
	@set -o pipefail; scripts/swift build -c release --product LogStress $(QUIET)
	@scripts/setup bench
	@bench/run

bench-peers: build ## runs the same jobs on Dataprism, Flink (needs Java 17), DuckDB and PostgreSQL, in turn
	@scripts/setup test bench
	@bench/run peers
	@bench/run peers nexmark

clean: ## removes what was built, and the demo's data
	@rm -rf .build .build-quick data bench/data dist dataprism_*.deb dataprism_*.oci.tar
