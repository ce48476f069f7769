#!/bin/sh
# Runs the integration tests against real peers; needs root. The argument picks
# what to run: a suite by name, "lab" for the laboratory itself, or "all". PEERS=trixie
# or PEERS=sid takes the peers of that Debian (test/root.sh), PEERS=here this machine's.
# "sample" is what CI runs: every suite, but only a few tests of the slowest (test/sample.txt).
# "peers" is the suites for which that matters, "others" the rest. Without PEERS, "all" and
# "peers" run the newest peers in full and the older by a sample. TESTS is a pattern for names.
#
# A part is one package with the peers of one Debian. Most of the time all of them wait: for a program, a device, a lease
# that ends. So AT_A_TIME of them run side by side, one more than there are processors, the longest first.
set -eu
cd "$(dirname "$0")/.."
go=${GO:-go}
export CGO_ENABLED=0 # as in a root folder, which has no C compiler: what was built is used again

# Makes the root folder of a Debian, or waits for whoever is making it.
prepare() { [ "$1" = here ] || flock "$QUORATE_PROGRAMS/$1.lock" test/root.sh "$1" >/dev/null; }

if [ "${1:-}" = --part ]; then # peers, package, pattern
	peers=$2 package=$3 log=$(mktemp -p "$QUORATE_PROGRAMS") result=ok
	prepare "$peers"
	set -- "$go" test -v -vet=off -tags integration -count=1 -timeout "${PART_TIMEOUT:-60m}" -run "^($4)\$" "$package"
	[ "$peers" = here ] || set -- test/root.sh "$peers" -- "$@"
	began=$(date +%s)
	"$@" >"$log" 2>&1 || result=FAIL
	printf '%5d s  %-4s  %-6s  %s\n' $(($(date +%s) - began)) $result "$peers" "$package" >>"$QUORATE_PROGRAMS/times"
	sed -n "s|^ *--- SKIP: \([^ ]*\).*|  $peers $package \1|p" "$log" >>"$QUORATE_PROGRAMS/skipped"
	case "$result ${GOFLAGS:-} " in
	*" -v "*) output=$(cat "$log") ;;
	ok*) output=$(tail -n 1 "$log") ;;
	*) output=$(grep -vE '^ *(=== (PAUSE|CONT)|--- PASS)' "$log" || true) ;;
	esac
	printf '== %s, with the peers of %s\n%s\n' "$package" "$peers" "$output"
	[ $result = ok ]
	exit
fi

suite=${1:-all}
if [ "$(id -u)" -ne 0 ]; then
	echo "test/integration.sh: the laboratory makes network namespaces and needs root" >&2
	exit 1
fi

# Everything that has integration tests below the folders of a suite.
packages() {
	for folder in "$@"; do
		if [ -d "$folder" ]; then
			grep -rl --include='*_test.go' '^//go:build integration' "$folder" | xargs -r -n1 dirname
		fi
	done | sort -u | sed 's#^#./#'
}

everything=$(packages test witness fencing dnsfailover cmd hw image internal)
versioned=$(packages test/patroni test/recovery/postgresdriver test/pairs/valkey test/etcd test/pacemaker test/qdevice test/dns witness/etcdapi witness/cluster/corosync witness/agent/qdevice witness/agent/fenceagent dnsfailover cmd/fence_witness)
others=$(echo "$everything" | grep -vxF "$versioned")
case $suite in
all | sample) found=$everything ;;
etcd) found=$(packages test/etcd witness/kv witness/etcdapi) ;;
fencing) found=$(packages test/fencing fencing) ;;
dns) found=$(packages test/dns dnsfailover) ;;
pacemaker) found=$(packages test/pacemaker test/qdevice witness/cluster/corosync witness/agent/qdevice witness/agent/fenceagent cmd/fence_witness) ;;
neighbours) found=./test/security TESTS=${TESTS:-TestNeighbours.*} && export QUORATE_FULL=1 GOFLAGS="${GOFLAGS:-} -v" ;;
api) found=./test/api && export QUORATE_FULL=1 GOFLAGS="${GOFLAGS:-} -v" ;;
pairs) found=$(packages test/pairs witness/cluster/lease witness/agent/driver witness/agent/selffence) && export QUORATE_FULL="${QUORATE_FULL:-1}" GOFLAGS="${GOFLAGS:-} -v" AT_A_TIME=${AT_A_TIME:-1} ;;
recovery) found=$(packages test/recovery witness/recovery) && export QUORATE_FULL="${QUORATE_FULL:-1}" GOFLAGS="${GOFLAGS:-} -v" AT_A_TIME=${AT_A_TIME:-1} ;;
alerts) found=$(packages test/alerts witness/alert) && export QUORATE_FULL="${QUORATE_FULL:-1}" GOFLAGS="${GOFLAGS:-} -v" AT_A_TIME=${AT_A_TIME:-1} ;;
stacks) found=./test/patronistack && export QUORATE_FULL="${QUORATE_FULL:-1}" GOFLAGS="${GOFLAGS:-} -v" ;;
page) found=./test/webui && export QUORATE_FULL="${QUORATE_FULL:-1}" GOFLAGS="${GOFLAGS:-} -v" ;;
disasters)
	found=$(packages test/disasters)
	export QUORATE_FULL="${QUORATE_FULL:-1}" QUORATE_BENCH_RUNS="${QUORATE_BENCH_RUNS:-5}"
	export GOFLAGS="${GOFLAGS:-} -v" AT_A_TIME="${AT_A_TIME:-1}" PART_TIMEOUT="${PART_TIMEOUT:-4h}"
	;;
peers) found=$versioned ;;
others) found=$others ;;
*) found=$(packages "test/$suite") ;;
esac

# These tests use all CPU cores and check that no lease expires. Each is a part of its own, and runs after all other
# parts, because their load would make it fail.
alone='TestNeighboursCostNoFailover|TestManyLeases'

# Prints the parts for some peers, a pattern and some packages, each after its rank. Only the tests that need the real peers
# are in them: `make test` has run the others of these packages.
parts() {
	for package in $3; do
		names=$(grep -l '^//go:build integration' "$package"/*_test.go | xargs grep -hoE '^func (Test|Fuzz|Example)[A-Za-z0-9_]*' |
			sed 's/^func //; /^TestMain$/d' | grep -xE "${TESTS:-$2}" || true)
		for name in $(echo "$names" | grep -xE "$alone"); do echo "8 $1 $package $name"; done
		names=$(echo "$names" | grep -vxE "$alone" | paste -sd '|')
		case $1$package in
		sid./test/patroni) rank=1 ;;
		sid./test/pacemaker) rank=2 ;;
		*/test/onboarding | */test/patronistack) rank=3 ;; # before those that compute: Patroni's suite begins with the case that compares times
		*/test/image | */test/security | */test/api) rank=4 ;;
		*/test/patroni | */test/fencing | here./test/pairs/mariadb | here./test/pairs/valkey) rank=5 ;;
		*/test/* | */pid1 | */etcdapi) rank=6 ;;
		*) rank=7 ;;
		esac
		[ -z "$names" ] || echo "$rank $1 $package $names"
	done
}
if [ "$suite" = sample ]; then
	listed=$(grep -v '^#' test/sample.txt)
	unlisted() { echo "$1" | grep -vxF "$(echo "$listed" | awk '{print $2}')"; }
	list=$(
		echo "$listed" | while read -r peers package tests; do parts "$peers" "$tests" "$package"; done
		parts sid '.*' "$(unlisted "$versioned")"
		parts here '.*' "$(unlisted "$others")"
	)
elif [ -z "${PEERS:-}${QUORATE_PEERS:-}" ] && { [ "$suite" = all ] || [ "$suite" = peers ]; }; then
	sample='TestPowerLossOfThePrimary|TestPacemakerFencesTheLoser|TestEtcdctl.*|TestPatroni.*|TestStock(Plain|TLS)|TestNodeTools|TestSecondaries|TestUpdates|TestPlannedMove|TestLoss'
	list=$(
		parts sid '.*' "$versioned"
		parts trixie "$sample" "$versioned"
		parts trixie '.*' ./test/pairs/mariadb # MariaDB 11.8
		parts here "$sample|TestDurationsAreTrue" "$versioned"
		[ "$suite" = peers ] || parts here '.*' "$others"
	)
else
	list=$(
		parts "${PEERS:-here}" '.*' "$found"
		if [ "$suite${PEERS:-}${QUORATE_PEERS:-}" = pairs ]; then # Debian 12 has MariaDB 10.11 and Redis 7.0, but no Valkey.
			parts sid '.*' ./test/pairs/valkey
			parts trixie '.*' ./test/pairs/mariadb
		fi
		[ "$suite${PEERS:-}${QUORATE_PEERS:-}" != recovery ] || for peers in trixie sid; do parts $peers '.*' './test/recovery/postgresdriver ./test/recovery/drain'; done
		# Patroni 4 runs everything but the hour on a bad WAN.
		[ "$suite${PEERS:-}${QUORATE_PEERS:-}" != disasters ] || parts sid 'Test(Bench|WANCuts|Failsafe|Returning|Quorum).*' ./test/disasters
	)
fi
if [ -z "$list" ]; then
	echo "test/integration.sh: there is no suite \"$suite\", or it has no such tests" >&2
	exit 1
fi
list=$(echo "$list" | sort -s -n -k1,1 | cut -d' ' -f2-)

began=$(date +%s)
# Before anything runs: it ends the servers that were started meanwhile. In a root of test/root.sh all is there.
[ -n "${QUORATE_PEERS:-}" ] || test/install.sh
mkdir -p out
QUORATE_PROGRAMS=$(mktemp -d -p /tmp quorate-programs.XXXXXX) # root folders see /tmp
export QUORATE_PROGRAMS
trap 'rm -rf "$QUORATE_PROGRAMS"' EXIT
for peers in $(echo "$list" | cut -d' ' -f1 | sort -u); do prepare "$peers"; done &

# Once for all parts, and before them: compilers would take the processors from laboratories that run.
"$go" build -buildvcs=false -o "$QUORATE_PROGRAMS" ./cmd/witnessd ./cmd/witnessctl ./cmd/witness-agent ./cmd/fence_witness ./cmd/witness-demo ./test/cmd/...
# shellcheck disable=SC2046 # the list is meant to be split
"$go" list -export -test -tags integration $(echo "$list" | cut -d' ' -f2 | sort -u) >/dev/null
printf '%5d s  to install and compile\n' $(($(date +%s) - began)) >"$QUORATE_PROGRAMS/times"

failed=0
echo "$list" | grep -vE " ($alone)\$" | xargs -r -L1 -P "${AT_A_TIME:-$(($(nproc) + 1))}" test/integration.sh --part || failed=1
echo "$list" | grep -E " ($alone)\$" | xargs -r -L1 test/integration.sh --part || failed=1
wait
if [ -s "$QUORATE_PROGRAMS/skipped" ]; then
	echo "== skipped tests"
	sort "$QUORATE_PROGRAMS/skipped"
fi
echo "== $suite took $(($(date +%s) - began)) s"
sort -rn "$QUORATE_PROGRAMS/times"
exit $failed
