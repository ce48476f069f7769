# Quorate. `make help` lists the targets.
SHELL      := /bin/bash
GO         ?= go
BIN        := bin
PKGS       := ./...
SEED       ?=
RUN        ?= all
ARCH       ?= $(shell $(GO) env GOARCH)
FUZZTIME   ?= 10s
VERSION    ?= $(shell git describe --tags --match 'v*' --always --dirty 2>/dev/null || echo dev)
EPOCH      ?= $(shell git log -1 --format=%ct 2>/dev/null || echo 0)
# DATED_VERSION is VERSION followed by the commit time, which determines the order of versions.
DATED_VERSION := $(or $(shell image/version.sh $(VERSION)),$(VERSION))
LDFLAGS    := -s -w -X main.version=$(DATED_VERSION)

# witnessd starts these programs from its own directory when it needs them.
CHILDREN := ./cmd/witness-vmfence ./cmd/witness-bgp

FAST_COMPILE := -gcflags='all=-l -dwarf=false'

.PHONY: help build test race lint lint-ui fmt vulncheck raft-long check docs cross sim sim-mutations fuzz bench bench-dns bench-growth soak campaigns demo run integration image image-test oci release release-check baseline nightly clean

help: ## list the targets
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | awk -F':.*## ' '{printf "  make %-14s %s\n", $$1, $$2}'

# Only witness-vmfence and its drivers have the build tag vmclients. Without the tag, Go skips them and
# their large client libraries.
build: ## build static binaries in bin/
	@mkdir -p $(BIN)
	CGO_ENABLED=0 $(GO) build -tags vmclients -trimpath -ldflags '$(LDFLAGS)' -o $(BIN)/ ./cmd/...

# The tests are built to run once: without inlining and debug information, they compile in half the time.
# Many tests wait, so more packages run at once than there are CPU cores. With the default GOGC, the
# simulations spend up to 40% of their time on garbage collection.
test: ## run all tests that need neither root nor a network
	GOGC=400 $(GO) test -vet=off -p $$((2 * $$(nproc))) $(FAST_COMPILE) $(PKGS)

race: ## run the tests with the race detector (PKGS=./witness/consensus selects packages)
	CGO_ENABLED=1 $(GO) test -race -vet=off -timeout 60m -p $$((2 * $$(nproc))) $(PKGS)

check: lint lint-ui ## run the linters, and check the architecture rules and the links in the documentation
	$(GO) test ./test/arch ./test/docs

docs: ## build the documentation site in out/site, and check its spelling and search (installs Debian packages as root)
	test/docs/site.sh

cross: ## compile the released programs for 32-bit ARM, where some system types are narrower (CHILDREN= omits witness-vmfence and witness-bgp)
	CGO_ENABLED=0 GOOS=linux GOARCH=arm $(GO) build -tags vmclients $(FAST_COMPILE) ./cmd/witnessd ./cmd/witnessctl ./cmd/witness-agent ./cmd/fence_witness $(CHILDREN)

# The linter is not in go.mod, so that its dependencies do not reach programs that import the client.
GOLANGCI_VERSION := v2.16.0
GOLANGCI         ?= out/tools/$(GOLANGCI_VERSION)/golangci-lint
out/tools/%/golangci-lint:
	CGO_ENABLED=0 GOBIN=$(abspath $(@D)) $(GO) install $(FAST_COMPILE) -ldflags=-s github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$*

# Each checkout has its own lint cache. Cached results contain absolute paths, so the linter cannot match
# a result from another checkout with its nolint comment.
lint: $(GOLANGCI) ## run golangci-lint (GOLANGCI=path uses an installed copy)
	CGO_ENABLED=0 GOLANGCI_LINT_CACHE=$(CURDIR)/out/lint-cache $(GOLANGCI) run $(PKGS)

# Only the checks of the web UI need Node.js. Building it needs only Go.
BIOME := npx --yes @biomejs/biome@2.6.13
lint-ui: ## check the format of the web UI's JavaScript and CSS, and lint them (requires Node.js)
	@test/require-node.sh
	cd witness/webui && $(BIOME) ci --error-on-warnings

fmt: $(GOLANGCI) ## format the Go files and the web UI
	$(GOLANGCI) fmt
	cd witness/webui && $(BIOME) format --write

vulncheck: ## check the dependencies for known vulnerabilities (requires access to the Go vulnerability database)
	$(GO) run golang.org/x/vuln/cmd/govulncheck@v1.11.0 -tags vmclients $(PKGS)

raft-long: ## run the complete Raft fault injection tests, of which `make test` runs a subset
	CGO_ENABLED=0 $(GO) test ./witness/consensus -args -long

STEPS ?= 1e8
sim: ## run the simulator for STEPS steps (default 1e8). SCENARIO=name selects a scenario, and SEED=n replays one run
	$(GO) build -o $(BIN)/simulate ./witness/sim/simulate
	$(BIN)/simulate -scenario '$(SCENARIO)' $(if $(SEED),-seed $(SEED) -trace,-steps $(STEPS))

sim-mutations: ## revert each safety fix in a temporary build, and check that the simulator detects the bug
	$(GO) test -tags integration -count=1 -timeout 1h -v ./witness/sim/simulate -args -mutations

fuzz: ## run each fuzz test for FUZZTIME (default 10s)
	@GO='$(GO)' test/fuzz.sh $(FUZZTIME)

nightly: ## run the long fuzz, random input, PDU, Raft, race and simulator tests
	$(MAKE) fuzz FUZZTIME=10m
	$(GO) test ./witness -run TestHostileEntries -timeout 3h -args -hostile 1000000
	$(GO) test ./fencing/pdu -run TestSchedules -timeout 6h -args -schedules 1000000
	$(GO) test ./witness/consensus -args -long
	$(MAKE) race sim sim-mutations

demo: ## show a site failover on this host, with three witnesses, a simulated database and simulated BMCs
	@GO=$(GO) cmd/witness-demo/build.sh $(BIN)
	$(BIN)/witness-demo

run: ## start the demo environment, keep it running, and print commands to try
	@GO=$(GO) cmd/witness-demo/build.sh $(BIN)
	$(BIN)/witness-demo --stay

integration: ## run the integration tests against real software in network namespaces (requires root). RUN=patroni|disasters|etcd|pacemaker|fencing|virtual|dns|security|api|tenants|onboarding|patronistack|pairs|recovery|services|alerts|routing|storage|ui|peers|sample|all
	test/integration.sh $(RUN)

bench: ## run the benchmarks against comparable software, or against the commit AGAINST=rev. SHORT=1 shortens them. Writes out/bench.jsonl (requires root)
	test/bench.sh

bench-dns: ## compare the DNS server with NSD, Knot and gdnsd on one CPU core (requires root)
	test/bench-dns.sh

bench-growth: ## compare Quorate with etcd for 100 to 10,000 clusters (takes 15 minutes, requires root)
	test/install.sh
	GO=$(GO) test/scale/run.sh 'TestGrowth|TestWebUIViewerCost|TestOverload'

DURATION ?= 2h
soak: ## run all features at once under random faults for DURATION (default 2h). SEED=n repeats a schedule, and FAULTS=regexp selects faults (requires root)
	test/install.sh
	cd test/soak && CGO_ENABLED=0 $(GO) test -tags integration -timeout 0 -run TestSoak -args -duration $(DURATION) -seed $(or $(SEED),0) -faults '$(FAULTS)'

campaigns: ## repeat the random campaigns of all suites with many seeds, which takes hours (requires root)
	test/campaigns.sh

ifeq ($(BOARD),rpi)
ARCH := arm64
endif
image: ## build a reproducible appliance disk image for ARCH=amd64|arm64 or BOARD=rpi. FORMAT=qcow2|ova|vhdx builds a VM image
	@mkdir -p out/bin-$(ARCH)
	$(if $(BOARD),GO=$(GO) image/$(BOARD).sh out/$(BOARD),image/debian.sh $(ARCH) out/debian-$(ARCH))
	CGO_ENABLED=0 GOOS=linux GOARCH=$(ARCH) $(GO) build -tags vmclients -trimpath -buildvcs=false -ldflags '$(LDFLAGS) -buildid= -X main.built=$(EPOCH)' -o out/bin-$(ARCH)/ ./cmd/witness-init ./cmd/witnessd $(CHILDREN)
	SOURCE_DATE_EPOCH=$(EPOCH) $(GO) run ./cmd/mkimage disk -arch $(ARCH) -version $(DATED_VERSION) $(if $(BOARD),-board $(BOARD)) $(if $(FORMAT),-format $(FORMAT)) $(if $(LEVEL),-compression-level $(LEVEL)) $(if $(KEY),-key $(KEY)) $(if $(SECURE_BOOT),-secure-boot $(SECURE_BOOT))

image-test: ## test the appliance's clustering, upgrades and watchdog in QEMU (requires root, but not KVM)
	test/install.sh
	$(MAKE) image ARCH=amd64 BOARD=
	GO=$(GO) image/disk-check.sh amd64
	$(GO) test -tags integration -count=1 -v -timeout 180m ./test/image -args -full
	$(GO) test -tags integration -count=1 -v -timeout 90m -run 'TestAppliance|TestMemoryWithActiveClusters|TestKernelWithoutFirmware|TestUpdate|TestWatchdog|TestIPv6Only' ./test/image -args -full -arch arm64

oci: ## build a reproducible OCI container image for ARCH
	@mkdir -p out/bin-$(ARCH)
	CGO_ENABLED=0 GOOS=linux GOARCH=$(ARCH) $(GO) build -tags vmclients -trimpath -ldflags '$(LDFLAGS)' -o out/bin-$(ARCH)/ ./cmd/witnessd ./cmd/witnessctl $(CHILDREN)
	SOURCE_DATE_EPOCH=$(EPOCH) $(GO) run ./cmd/mkimage -arch $(ARCH) -bin out/bin-$(ARCH) -version $(VERSION)

release: ## build the release in out/release: packages, container and appliance images, SBOMs, and checksums signed with KEY=file
	GO=$(GO) image/release.sh

release-check: # Builds the release twice, in separate directories with separate caches, and compares the results.
	GO=$(GO) image/release-check.sh

baseline: ## record the stored data and the interfaces that later versions must stay compatible with
	$(GO) test -vet=off -count=1 -run '^TestBaseline' ./witness ./witness/daemon -args -record-baseline

clean: ## remove bin/ and out/
	rm -rf $(BIN) out
