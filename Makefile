# Quorate. `make help` lists what there is.
SHELL      := /bin/bash
GO         ?= go
BIN        := bin
PKGS       := ./...
SEED       ?=
RUN        ?= all
ARCH       ?= $(shell $(GO) env GOARCH)
FUZZTIME   ?= 10s
VERSION    ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)
EPOCH      ?= $(shell git log -1 --format=%ct 2>/dev/null || echo 0)
# With the time of its commit, by which versions compare.
DATED      := $(or $(shell image/version.sh $(VERSION)),$(VERSION))
LDFLAGS    := -s -w -X main.version=$(DATED)

QUICK      := -gcflags='all=-l -dwarf=false'

.PHONY: help build test race lint fmt vulncheck raft-long check cross sim sim-mutations fuzz bench bench-dns bench-growth soak demo run integration image image-test oci release release-check nightly clean

help: ## this list
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | awk -F':.*## ' '{printf "  make %-12s %s\n", $$1, $$2}'

build: ## static binaries in bin/
	@mkdir -p $(BIN)
	CGO_ENABLED=0 $(GO) build -trimpath -ldflags '$(LDFLAGS)' -o $(BIN)/ ./cmd/...

# The tests are built to run once: without inlining and debug information, they compile in half the time.
# Many tests wait, so more packages run at once than there are CPU cores. With the default GOGC, the
# simulations spend up to 40% of their time on garbage collection.
test: ## all tests that need no root and no network
	GOGC=400 $(GO) test -vet=off -p $$((2 * $$(nproc))) $(QUICK) $(PKGS)

race: ## the same under the race detector; PKGS=./witness/raft limits it
	$(GO) test -race -vet=off -timeout 60m -p $$((2 * $$(nproc))) $(PKGS)

check: lint ## the linters and the architecture rules
	$(GO) test ./test/arch

cross: ## compile the released programs for 32-bit ARM, where some system types are narrower
	CGO_ENABLED=0 GOOS=linux GOARCH=arm $(GO) build $(QUICK) ./cmd/witnessd ./cmd/witnessctl ./cmd/witness-agent ./cmd/fence_witness

# The linter is not in go.mod, so that its dependencies do not reach programs that import the client.
GOLANGCI_VERSION := v2.12.2
GOLANGCI         ?= out/tools/$(GOLANGCI_VERSION)/golangci-lint
out/tools/%/golangci-lint:
	CGO_ENABLED=0 GOBIN=$(abspath $(@D)) $(GO) install $(QUICK) -ldflags=-s github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$*

lint: $(GOLANGCI) ## golangci-lint; GOLANGCI=path uses an installed copy
	CGO_ENABLED=0 $(GOLANGCI) run $(PKGS)

fmt: $(GOLANGCI) ## format the Go files
	$(GOLANGCI) fmt

vulncheck: ## known vulnerabilities in the dependencies; needs access to the Go vulnerability database
	$(GO) run golang.org/x/vuln/cmd/govulncheck@v1.10.0 $(PKGS)

raft-long: ## the complete Raft fault campaigns, of which `make test` runs a part
	CGO_ENABLED=0 $(GO) test ./witness/raft -args -long

STEPS ?= 1e8
sim: ## STEPS simulated steps (default 1e8); SCENARIO=name limits it, and with SEED=n replays one schedule
	$(GO) build -o $(BIN)/simulate ./witness/sim/simulate
	$(BIN)/simulate -scenario '$(SCENARIO)' $(if $(SEED),-seed $(SEED) -trace,-steps $(STEPS))

sim-mutations: ## revert each safety fix in a temporary build, and require that the simulator notices
	$(GO) test -tags integration -count=1 -timeout 1h -v ./witness/sim/simulate -args -mutations

fuzz: ## every fuzzer for FUZZTIME
	@set -e; for t in $$(grep -rlE '^func Fuzz' --include='*_test.go' . | xargs -n1 dirname | sort -u); do \
	  for f in $$(grep -hoE '^func Fuzz[A-Za-z0-9_]*' $$t/*_test.go | sed 's/func //' | sort -u); do \
	    echo "== $$t $$f"; $(GO) test $$t -run '^$$' -fuzz "^$$f\$$" -fuzztime $(FUZZTIME); done; done

nightly: ## ten minutes for every fuzzer, a million hostile entries, a million power-offs by PDUs, the race detector, the simulator
	$(MAKE) fuzz FUZZTIME=10m
	$(GO) test ./witness -run TestHostileEntries -timeout 3h -args -hostile 1000000
	$(GO) test ./fencing/pdu -run TestSchedules -timeout 6h -args -schedules 1000000
	$(GO) test ./witness/raft -args -long
	$(MAKE) race sim sim-mutations

demo: ## a site failure on loopback: three witnesses, a simulated database and BMCs
	@GO=$(GO) cmd/witness-demo/build.sh $(BIN)
	$(BIN)/witness-demo

run: ## the same trio, left running, with commands to play with
	@GO=$(GO) cmd/witness-demo/build.sh $(BIN)
	$(BIN)/witness-demo --stay

integration: ## real peers in network namespaces; RUN=patroni|disasters|etcd|pacemaker|fencing|dns|trust|api|neighbours|moving|stacks|pairs|recovery|alerts|page|peers|sample|all (root)
	test/integration.sh $(RUN)

bench: ## us and the peer in one run; AGAINST=rev: another commit is the peer; SHORT=1; results in out/bench.jsonl (root)
	test/bench.sh

bench-dns: ## our DNS server beside NSD, Knot and gdnsd on one core (root)
	test/bench-dns.sh

bench-growth: ## 100 to 10,000 clusters, us and etcd in turns; fifteen minutes (root)
	test/install.sh
	$(GO) vet -tags integration ./test/growth ./cmd/witnessd # fetches what they need, while there is a network
	unshare -n sh -c 'ip link set lo up && $(GO) test -tags integration -count=1 -v -timeout 40m ./test/growth -args -growth'

soak: ## the long campaigns (root)
	test/soak.sh

ifeq ($(BOARD),rpi)
ARCH := arm64
endif
image: ## disk image of the appliance for ARCH=amd64|arm64, or BOARD=rpi; reproducible. FORMAT=qcow2|ova|vhdx for virtual machines
	@mkdir -p out/bin-$(ARCH)
	$(if $(BOARD),GO=$(GO) image/$(BOARD).sh out/$(BOARD),image/debian.sh $(ARCH) out/debian-$(ARCH))
	CGO_ENABLED=0 GOOS=linux GOARCH=$(ARCH) $(GO) build -trimpath -buildvcs=false -ldflags '$(LDFLAGS) -buildid= -X main.built=$(EPOCH)' -o out/bin-$(ARCH)/ ./cmd/witness-init ./cmd/witnessd
	SOURCE_DATE_EPOCH=$(EPOCH) $(GO) run ./cmd/mkimage disk -arch $(ARCH) -version $(DATED) $(if $(BOARD),-board $(BOARD)) $(if $(FORMAT),-format $(FORMAT)) $(if $(LEVEL),-level $(LEVEL)) $(if $(KEY),-key $(KEY)) $(if $(SECURE_BOOT),-secure-boot $(SECURE_BOOT))

image-test: ## starts the appliance in QEMU: cluster, updates, watchdog (root; needs no KVM)
	test/install.sh
	$(MAKE) image ARCH=amd64 BOARD=
	GO=$(GO) image/disk-check.sh amd64
	$(GO) test -tags integration -count=1 -v -timeout 150m ./test/image -args -full
	$(GO) test -tags integration -count=1 -v -timeout 60m -run 'TestAppliance|TestKernelWithoutFirmware|TestUpdate|TestWatchdog|TestIPv6Only' ./test/image -args -full -arch arm64

oci: ## OCI image from scratch for ARCH, reproducible
	@mkdir -p out/bin-$(ARCH)
	CGO_ENABLED=0 GOOS=linux GOARCH=$(ARCH) $(GO) build -trimpath -ldflags '$(LDFLAGS)' -o out/bin-$(ARCH)/ ./cmd/witnessd ./cmd/witnessctl
	SOURCE_DATE_EPOCH=$(EPOCH) $(GO) run ./cmd/mkimage -arch $(ARCH) -bin out/bin-$(ARCH) -version $(VERSION)

release: ## everything that a release ships, in out/release: archives, deb, rpm, OCI images, SBOMs, checksums
	GO=$(GO) image/release.sh

release-check: # the same release twice, from two folders with two caches: the same bytes
	GO=$(GO) image/release-check.sh

clean: ## remove what was built
	rm -rf $(BIN) out
