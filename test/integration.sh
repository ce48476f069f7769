#!/bin/sh
# Runs the integration tests against real peers; needs root. The argument picks
# what to run: a suite by name, "lab" for the laboratory itself, or "all". PEERS=trixie
# or PEERS=sid takes the peers of that Debian (test/root.sh), PEERS=here this machine's.
# "peers" is the suites for which that matters, "others" the rest. Without PEERS, "all" and
# "peers" run the newest peers in full and the older by a sample. TESTS is a pattern for names.
set -eu
cd "$(dirname "$0")/.."

suite=${1:-all}
if [ "$(id -u)" -ne 0 ]; then
	echo "test/integration.sh: the laboratory makes network namespaces and needs root" >&2
	exit 1
fi
if [ -z "${PEERS:-}${QUORATE_PEERS:-}" ] && { [ "$suite" = all ] || [ "$suite" = peers ]; }; then
	sample='TestPowerLossOfThePrimary|TestPacemakerFencesTheLoser|TestEtcdctl.*|TestPatroni.*|TestStock(Plain|TLS)|TestNodeTools|TestSecondaries|TestUpdates'
	test/install.sh # before anything runs: it ends the servers that were started meanwhile
	{ [ "$suite" = peers ] || AT_A_TIME=1 test/integration.sh others; } &
	others=$! failed=0
	PEERS=sid test/integration.sh peers || failed=1
	PEERS=trixie TESTS=${TESTS:-$sample} test/integration.sh peers || failed=1
	PEERS=here TESTS="${TESTS:-$sample|TestDurationsAreTrue}" test/integration.sh peers || failed=1
	wait $others || failed=1
	exit $failed
fi
if [ "${PEERS:-here}" != here ]; then
	peers=$PEERS
	unset PEERS
	exec test/root.sh "$peers" -- test/integration.sh "$suite"
fi
[ -n "${QUORATE_PEERS:-}" ] || test/install.sh # in a root of test/root.sh they are

# Everything that has integration tests below the folders of a suite.
packages() {
	for folder in "$@"; do
		if [ -d "$folder" ]; then
			grep -rl --include='*_test.go' '^//go:build integration' "$folder" | xargs -r -n1 dirname
		fi
	done | sort -u | sed 's#^#./#'
}

everything=$(packages test witness fencing dnsfailover cmd hw image)
versioned=$(packages test/patroni test/etcd test/pacemaker test/qdevice test/dns witness/etcdapi witness/cluster/corosync dnsfailover cmd/fence_witness)
case $suite in
all) found=$everything ;;
lab | patroni) found=$(packages "test/$suite") ;;
etcd) found=$(packages test/etcd witness/kv witness/etcdapi) ;;
fencing) found=$(packages test/fencing fencing) ;;
dns) found=$(packages test/dns dnsfailover) ;;
pacemaker) found=$(packages test/pacemaker test/qdevice witness/cluster/corosync cmd/fence_witness) ;;
neighbours) found=./test/trust TESTS=${TESTS:-TestNeighbours.*} && export QUORATE_NEIGHBOURS=each GOFLAGS="${GOFLAGS:-} -v" ;;
peers) found=$versioned ;;
others) found=$(echo "$everything" | grep -vxF "$versioned") ;;
*) found=$(packages "test/$suite") ;;
esac
if [ -z "$found" ]; then
	echo "test/integration.sh: there is no suite \"$suite\"" >&2
	exit 1
fi
echo "== $suite, with the peers of ${QUORATE_PEERS:-this machine}"
mkdir -p out
export CGO_ENABLED=0 # as in a root folder, which has no C compiler: what was built is used again
# Only the tests that need the real peers: `make test` has run the others of these packages.
names=$(for folder in $found; do grep -l '^//go:build integration' "$folder"/*_test.go; done |
	xargs grep -hoE '^func (Test|Fuzz|Example)[A-Za-z0-9_]*' | sed 's/^func //; /^TestMain$/d' | sort -u | paste -sd '|')
run() { # how many packages at a time, then the packages
	at_a_time=$1
	shift
	[ $# -eq 0 ] || "${GO:-go}" test -vet=off -tags integration -count=1 -p "$at_a_time" -timeout 60m -run "^(${TESTS:-$names})\$" "$@"
}
# Most of the time all of them wait: for a program, a device, a lease that ends. Two at a time leave each what it needs.
# shellcheck disable=SC2046 # the lists are meant to be split
run "${AT_A_TIME:-2}" $(echo "$found" | grep -v '^\./test/')
# shellcheck disable=SC2046
run "${AT_A_TIME:-2}" $(echo "$found" | grep '^\./test/')
