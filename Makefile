# Dataprism. `make demo` and `make test` do all set-up themselves on Debian 12 with Swift 6.3.
SHELL := /bin/bash
PORT ?= 7070
BIN = $(shell swift build -c release --show-bin-path)
QUIET = 2>&1 | { grep -v 'unhandled; explicitly declare\|/CMakeLists.txt$$' || true; }

.DEFAULT_GOAL := help
.PHONY: help setup build package install demo test oracle check format simulate mutants chaos bench bench-peers clean

help: ## lists the targets
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 16

setup: ## installs the system packages that are missing
	@scripts/setup

build: setup ## builds the dataprism command in release mode
	@set -o pipefail; swift build -c release --product dataprism $(QUIET)

package: build ## makes a Debian package that needs no Swift: apt install ./dataprism_*.deb
	@packaging/deb

PREFIX ?= /usr/local
install: TARGET = $(abspath $(patsubst ~%,$(HOME)%,$(PREFIX)))
install: build ## installs the command, completions, a systemd unit and an example below PREFIX (/usr/local)
	@folder=$$(mktemp -d) && trap 'rm -rf "$$folder"' EXIT && \
	  packaging/link "$$folder/dataprism" && packaging/stage "$$folder/dataprism" "$(TARGET)" "$(DESTDIR)"
	@echo "$(DESTDIR)$(TARGET)/bin/dataprism"

demo: build ## boots three nodes with examples/auctions.sql, adds one, kills one, and shows that the views stay right; LOG=kafka: on a broker
	@exec $(if $(filter kafka,$(LOG)),chaos/kafka.py --data data/demo-kafka) scripts/demo --data data/demo$(if $(LOG),-$(LOG)) --http $(PORT)

check: setup ## lints Swift and scripts, and checks the import graph, without a build
	@scripts/lint
	@Tests/Tidy/tidy
	@swift format lint --strict --parallel --recursive Package.swift Sources Tests

format: ## formats all Swift files
	@swift format --in-place --parallel --recursive Package.swift Sources Tests

test: setup check ## builds once in release mode and runs every test
	@scripts/test

SEEDS ?= 2000
simulate: setup ## simulates SEEDS clusters from seeds 0 on, and prints what occurred
	@set -o pipefail; swift build -c release --product Simulate $(QUIET)
	@SWIFT_BACKTRACE=enable=no $(BIN)/Simulate $(SEEDS)

mutants: setup ## plants each mistake of Mutant.swift in the simulated clusters, and prints which of SEEDS seeds catches it
	@set -o pipefail; swift build -c release --product Simulate $(QUIET)
	@SWIFT_BACKTRACE=enable=no $(BIN)/Simulate --mutants $(SEEDS)

chaos: build ## kills, stops, loads and restarts clusters of real processes for about an hour, and prints what it took; with OPTIONS, runs only chaos/run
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
endif

oracle: setup ## compares everything with PostgreSQL at length: 100 000 expressions, 5 000 queries, TPC-H at scale 0.1
	@set -o pipefail; swift build -c release --build-tests $(QUIET)
	@ORACLE=full SWIFT_BACKTRACE=enable=no swift test -c release --skip-build --filter OracleTests

bench: build ## runs the benchmarks and prints them beside the peers' figures
	@set -o pipefail; swift build -c release --product LogStress $(QUIET)
	@bench/run

bench-peers: build ## runs Flink (needs Java 17), DuckDB and a C bound on the NDJSON job, in turn with Dataprism
	@bench/run peers

clean: ## removes what was built, and the demo's data
	@rm -rf .build data bench/data dataprism_*.deb
