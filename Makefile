# The tasks of the project; `make` alone lists them. `run`, `cluster` and `test` need only Rust and a C compiler.
# The others install what they need and lack.
#
# Calls go one way: .ci/run ─▶ make ─▶ cargo xtask ─▶ scripts ─▶ cargo.

SHELL := /usr/bin/env bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.PHONY: help server run cluster build dist image bench test test-full test-all compat conformance fmt lint

# memory, or rocksdb for data larger than memory. A binary with RocksDB has both.
server run cluster test conformance: ENGINE ?= memory
build: ENGINE ?= rocksdb
# optimized shares its build with the tests, dev compiles an edit in seconds, and fast has nearly the
# speed of a release.
PROFILE ?= optimized
# The stages of test-full or test-all to run, or to leave out. `cargo xtask test-all --list` names them.
STAGES ?=
SKIP ?=
# yes or no: profile-guided optimization of a release, which doubles the time of its build. dist, bench and conformance use it by
# default, unless ARCH names another processor.
export PGO ?=
dist bench conformance: PGO := $(or $(PGO),native)
# amd64 or arm64: the processor of a release. The default is that of this machine.
export ARCH ?=
CLIENT ?= 127.0.0.1:2379
PEER ?= 127.0.0.1:2380
DATA ?= metastore-data
CLIENTS ?= 127.0.0.1:2379 127.0.0.1:22379 127.0.0.1:32379
PEERS ?= 127.0.0.1:2380 127.0.0.1:22380 127.0.0.1:32380

ifneq ($(filter-out memory rocksdb,$(ENGINE)),)
$(error ENGINE=$(ENGINE): the engines are memory, which is the default, and rocksdb)
endif

CARGO := cargo
ifeq ($(ENGINE),rocksdb)
CARGO := scripts/with-ccache cargo
FEATURES := --features rocksdb
TEST_FEATURES := --features rocksdb,testkit/rocksdb
else
FEATURES :=
TEST_FEATURES :=
endif
SERVER = "$$(scripts/target-dir)/$(if $(filter fast,$(PROFILE)),fast,debug)/metastore"
ETCD_TESTS := cargo run --quiet --locked --package compat --bin conformance --

help: ## this list
	@grep -E '^[a-z-]+:.*## ' Makefile | sed -E 's/^([a-z-]+):.*## /make \1\t/' | expand -t 18

server: ## only builds the server of run and cluster; ENGINE=rocksdb; PROFILE=dev
	@scripts/prepare '$(ENGINE)'
	@[ '$(ENGINE)' = memory ] || echo 'building with RocksDB: that takes some ten minutes the first time, and seconds afterwards'
ifeq ($(PROFILE),optimized)
	$(CARGO) build --locked --bin metastore $(FEATURES)
else ifeq ($(PROFILE),dev)
	RUSTC_WORKSPACE_WRAPPER= $(CARGO) build --locked --bin metastore $(FEATURES)
else ifeq ($(PROFILE),fast)
	$(CARGO) build --locked --profile fast --package metastore $(FEATURES)
else
	$(error PROFILE=$(PROFILE): the profiles are optimized, which is the default, dev and fast)
endif

run: server ## builds MetaStore and starts a member on 127.0.0.1:2379 with its data in ./metastore-data; ENGINE=rocksdb
	@scripts/run '$(ENGINE)' '$(CLIENT)' '$(PEER)' '$(DATA)' $(SERVER)

cluster: server ## builds MetaStore and starts three members on ports 2379, 22379 and 32379 of this machine; ENGINE=rocksdb
	@scripts/cluster '$(ENGINE)' metastore-cluster '$(CLIENTS)' '$(PEERS)' $(SERVER)

build: ## leaves the static release binary in bin/metastore, with both engines; ENGINE=memory for one without RocksDB; ARCH=arm64; PGO=yes
	@scripts/prepare '$(ENGINE)' static
	@# The line tables would be stripped, and would double the memory of the build.
	@CARGO_PROFILE_DIST_DEBUG=0 scripts/release/build '$(ENGINE)'
	@install -D "$$(scripts/release/directory)/metastore" bin/metastore
	@"$$(scripts/release/target --tool-prefix)strip" --strip-debug bin/metastore
	@ln -sfn metastore bin/metastorectl
	@echo "built bin/metastore, which is the command line by the name bin/metastorectl"

dist: ## leaves an archive, deb and rpm packages, the image, a list of components and checksums in dist; ARCH=arm64; PGO=no
	@scripts/prepare dist static
	cargo xtask dist

image: ## leaves only the container image in dist; it needs no registry and no daemon; ARCH=arm64; PGO=yes
	@scripts/prepare image static
	cargo xtask image

bench: compat build ## measures MetaStore and etcd for up to an hour, and rewrites the tables and the chart in docs; PGO=no
	@scripts/bench $(if $(filter memory,$(ENGINE)),--without-rocksdb)

test: ## tests the product: its crates, a cluster of three and a short simulation; ENGINE=rocksdb
	@scripts/prepare '$(ENGINE)'
	scripts/count-tests \
	  '$(CARGO) test --tests $(TEST_FEATURES)' \
	  '$(CARGO) test --doc --workspace --exclude metastore-client --exclude bench --exclude compat --exclude e2e --exclude fuzz $(TEST_FEATURES)' \
	  '$(CARGO) test --package sim --test simulation short::'

test-full: ## the same with RocksDB, and crashes, comparisons with etcd, other clients, the console, the manual and our tools; STAGES=e2e
	@scripts/prepare test-full
	@scripts/with-ccache cargo xtask test-full $(STAGES) $(SKIP:%=--skip=%)

test-all: ## the same with long searches and coverage, and also the mutants, sanitizers, and the release: binaries, packages and image; STAGES=mutants
	@ARCH= scripts/prepare test-all static
	@ARCH=arm64 scripts/prepare rocksdb static
	@scripts/with-ccache cargo xtask test-all $(STAGES) $(SKIP:%=--skip=%)

compat: ## builds etcd, etcdctl and etcdutl 3.7 from their Go modules and links them into compat/bin
	@mkdir -p compat/bin
	@built=$$(compat/build); ln -sf "$$built"/{etcd,etcdctl,etcdutl} compat/bin/
	@echo "linked etcd, etcdctl and etcdutl into compat/bin"

conformance: ## judges the binary of make build with etcd's end-to-end tests and robustness checks, and Kubernetes' storage suites; ENGINE=rocksdb
	@$(MAKE) --no-print-directory build ENGINE=rocksdb
	@$(ETCD_TESTS) --subject bin/metastore --engine '$(ENGINE)'
	@$(ETCD_TESTS) --subject bin/metastore --engine '$(ENGINE)' --keyspace
	@compat/robustness/run bin/metastore '$(ENGINE)'
	@compat/kubernetes/run bin/metastore '$(ENGINE)'

fmt: ## formats all sources
	cargo fmt --all

lint: ## format, clippy, documentation, shellcheck, gofmt, go vet, ruff, eslint, tsc, cargo-deny and tidy
	@scripts/prepare lint
	@scripts/with-ccache cargo xtask lint
