#!/bin/sh
# Runs the integration tests against real third-party software, such as Patroni, etcd and Pacemaker.
# That software is called the "peers". The script requires root.
#
# Usage: test/integration.sh [SUITE]
#
# SUITE is a name from `make help`, a directory in test/, or one of these:
#   all     Run every suite. This is the default.
#   sample  Run every suite, but only a few tests of the slowest packages (test/sample.txt). CI
#           uses this selection.
#   peers   Run the suites whose results depend on the version of the peers.
#   others  Run the suites that "peers" omits.
#   lab     Test the test environment itself.
#
# Environment variables:
#   PEERS      "trixie" or "sid" uses the peers of that Debian release in a chroot (test/root.sh).
#              "here" uses those of this machine. Without PEERS, the suites "all" and "peers" run
#              every test with the newest peers, and a sample with the older ones.
#   TESTS      This regular expression selects tests by name.
#   AT_A_TIME  This is the number of parts that run in parallel.
#
# A part is one Go package with the peers of one Debian release. Parts spend most of their time
# waiting for a program, a device or the expiry of a lease. By default, the number of parallel parts
# is therefore one more than the number of CPU cores. The longest parts start first.
set -eu
cd "$(dirname "$0")/.."
go=${GO:-go}
# The chroots have no C compiler. Turning cgo off here too lets them reuse the build cache.
export CGO_ENABLED=0

# Files with these build tags are not part of `make test`.
tags=integration,vmclients
tag_pattern='^//go:build (integration|vmclients)'

# prepare_chroot creates the chroot of a Debian release, or waits for the process that is creating it.
prepare_chroot() { [ "$1" = here ] || flock "$QUORATE_PROGRAMS/$1.lock" test/root.sh "$1" >/dev/null; }

# print_failures prints the last ten messages of each failed test in a log of `go test -v`. Only the
# first line of a message is printed, and the logs of servers are skipped, so that they cannot hide the
# cause of a failure. After a timeout, it also prints the tests that were still running.
print_failures() {
	awk '
		/^panic: test timed out/, /^$/ { print "  " $0 }
		/^=== (RUN|NAME|CONT) / { test = $3 }
		/^ +[a-z0-9_]+\.go:[0-9]+: --- end of / { next }
		/^ +[a-z0-9_]+\.go:[0-9]+: / { messages[test, ++count[test]] = substr($0, 1, 400) }
		/^ *--- FAIL: / {
			print "  " $3
			for (i = count[$3] - 9; i <= count[$3]; i++) if (i > 0) print messages[$3, i]
		}' "$1"
}

# The script runs each part by calling itself with the arguments --part PEERS PACKAGE PATTERN.
if [ "${1:-}" = --part ]; then
	peers=$2 package=$3 log=$(mktemp -p "$QUORATE_PROGRAMS") result=ok
	prepare_chroot "$peers"
	set -- "$go" test -v -vet=off -tags $tags -count=1 -timeout "${PART_TIMEOUT:-60m}" -run "^($4)\$" "$package"
	[ "$peers" = here ] || set -- test/root.sh "$peers" -- "$@"
	start_time=$(date +%s)
	"$@" >"$log" 2>&1 || result=FAIL
	printf '%5d s  %-4s  %-6s  %s\n' $(($(date +%s) - start_time)) $result "$peers" "$package" >>"$QUORATE_PROGRAMS/times"
	sed -n "s|^ *--- SKIP: \([^ ]*\).*|  $peers $package \1|p" "$log" >>"$QUORATE_PROGRAMS/skipped"
	[ $result = ok ] || print_failures "$log" >>"$QUORATE_PROGRAMS/failures"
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
	echo "test/integration.sh: root is required to create network namespaces" >&2
	exit 1
fi

# find_packages prints the Go packages with integration tests in or below the given directories.
find_packages() {
	for directory in "$@"; do
		if [ -d "$directory" ]; then
			grep -rlE --include='*_test.go' "$tag_pattern" "$directory" | xargs -r -n1 dirname
		fi
	done | sort -u | sed 's#^#./#'
}

everything=$(find_packages test witness fencing dnsfailover cmd hw image internal)
# The results of these packages depend on the version of the peers.
versioned=$(find_packages test/patroni test/recovery/postgresdriver test/pairs/valkey test/etcd test/pacemaker \
	test/qdevice test/dns witness/etcdapi witness/cluster/corosync witness/agent/qdevice witness/agent/fenceagent \
	dnsfailover cmd/fence_witness)
others=$(echo "$everything" | grep -vxF "$versioned")

# enable_full_run selects the long form of the tests, unless QUORATE_FULL is set, and verbose output. It
# also raises the time limit of a part, because some parts take more than an hour on two CPU cores.
enable_full_run() {
	export QUORATE_FULL="${QUORATE_FULL:-1}" GOFLAGS="${GOFLAGS:-} -v" PART_TIMEOUT="${PART_TIMEOUT:-4h}"
}

# default_to_serial runs one part at a time, unless AT_A_TIME is set.
default_to_serial() { export AT_A_TIME="${AT_A_TIME:-1}"; }

# The parts that match this pattern start only after the other parts have ended.
later_packages='^$'

case $suite in
all | sample) found=$everything ;;
etcd) found=$(find_packages test/etcd witness/kv witness/etcdapi) ;;
fencing) found=$(find_packages test/fencing fencing | grep -v '^\./fencing/vm') ;;
virtual)
	found=$(find_packages test/virtual fencing/vm cmd/witness-vmfence)
	enable_full_run
	default_to_serial
	;;
dns) found=$(find_packages test/dns dnsfailover) ;;
pacemaker)
	found=$(find_packages test/pacemaker test/qdevice witness/cluster/corosync witness/agent/qdevice \
		witness/agent/fenceagent cmd/fence_witness)
	;;
tenants)
	found=./test/security
	TESTS=${TESTS:-TestTenant.*}
	enable_full_run
	;;
api)
	found=./test/api
	enable_full_run
	;;
pairs)
	found=$(find_packages test/pairs witness/cluster/lease witness/agent/driver witness/agent/selffence)
	enable_full_run
	default_to_serial
	;;
recovery)
	found=$(find_packages test/recovery witness/recovery)
	enable_full_run
	default_to_serial
	;;
services)
	found=$(find_packages test/services witness/service)
	enable_full_run
	default_to_serial
	;;
alerts)
	found=$(find_packages test/alerts witness/alert)
	enable_full_run
	default_to_serial
	;;
routing)
	found=$(find_packages test/routing witness/routing witness/agent/vip cmd/witness-bgp)
	enable_full_run
	default_to_serial
	export QUORATE_BENCH_RUNS="${QUORATE_BENCH_RUNS:-7}"
	;;
storage)
	found=$(find_packages test/storage)
	enable_full_run
	# Ceph uses all CPU cores. Alongside it, the witnesses of the CTDB and Galera campaigns miss lease
	# renewals, which moves a lease that those campaigns expect to stay.
	later_packages='/storage/(cephfence|cephfailover|stretch) '
	;;
patronistack)
	found=./test/patronistack
	enable_full_run
	;;
ui)
	found=./test/webui
	enable_full_run
	;;
disasters)
	found=$(find_packages test/disasters)
	enable_full_run
	default_to_serial
	export QUORATE_BENCH_RUNS="${QUORATE_BENCH_RUNS:-5}"
	;;
peers) found=$versioned ;;
others) found=$others ;;
*) found=$(find_packages "test/$suite") ;;
esac

# Each of these tests runs alone after all other parts, because the load of those parts would make it fail. The
# first three use all CPU cores and check that no lease expires. The emulated appliance needs a whole core,
# and the last three tests compare latencies or CPU use at different times.
exclusive_tests='TestTenantsDoNotAffectFailover|TestTenantFloodsOnSlowWitnesses|TestManyLeases'
exclusive_tests="$exclusive_tests|TestAppliance|TestBenchGalera|TestRecoveryFromOverload|TestLeaderHangsWithLimitedCPU"

# list_parts PEERS PATTERN PACKAGES prints one line "RANK PEERS PACKAGE TESTS" for each part. Parts
# with a lower rank start first. The parts contain only integration tests, because `make test` runs
# the other tests of these packages.
list_parts() {
	for package in $3; do
		names=$(grep -lE "$tag_pattern" "$package"/*_test.go |
			xargs grep -hoE '^func (Test|Fuzz|Example)[A-Za-z0-9_]*' |
			sed 's/^func //; /^TestMain$/d' | grep -xE "${TESTS:-$2}" || true)
		for name in $(echo "$names" | grep -xE "$exclusive_tests"); do echo "8 $1 $package $name"; done
		names=$(echo "$names" | grep -vxE "$exclusive_tests" | paste -sd '|')
		case $1$package in
		sid./test/patroni) rank=1 ;;
		sid./test/pacemaker) rank=2 ;;
		# These start before the CPU-intensive packages, because the first test of the Patroni suite
		# compares durations.
		*/test/onboarding | */test/patronistack) rank=3 ;;
		*/test/storage/stretch | */test/storage/galera | */test/storage/ctdb) rank=5 ;;
		*/test/image | */test/security | */test/api) rank=4 ;;
		*/test/patroni | */test/fencing | here./test/pairs/mariadb | here./test/pairs/valkey) rank=5 ;;
		*/test/* | */pid1 | */etcdapi) rank=6 ;;
		*) rank=7 ;;
		esac
		[ -z "$names" ] || echo "$rank $1 $package $names"
	done
}

# uses_default_peers succeeds if PEERS is not set and the script is not running in a chroot.
uses_default_peers() { [ -z "${PEERS:-}${QUORATE_PEERS:-}" ]; }

if [ "$suite" = sample ]; then
	export QUORATE_SAMPLE=1
	listed=$(grep -v '^#' test/sample.txt)
	unlisted() { echo "$1" | grep -vxF "$(echo "$listed" | awk '{print $2}')"; }
	list=$(
		echo "$listed" | while read -r peers package tests; do list_parts "$peers" "$tests" "$package"; done
		list_parts sid '.*' "$(unlisted "$versioned")"
		list_parts here '.*' "$(unlisted "$others")"
	)
elif uses_default_peers && { [ "$suite" = all ] || [ "$suite" = peers ]; }; then
	sample='TestPowerLossOfThePrimary|TestPacemakerFencesTheLoser|TestEtcdctl.*|TestPatroni.*'
	sample=$sample'|TestStock(Plain|TLS)|TestNodeTools|TestSecondaries|TestUpdates'
	sample=$sample'|TestSwitchover|TestLostWritesAreReported'
	list=$(
		list_parts sid '.*' "$versioned"
		list_parts trixie "$sample" "$versioned"
		list_parts trixie '.*' ./test/pairs/mariadb # Debian 13 has MariaDB 11.8.
		list_parts here "$sample|TestReportedOutageMatchesClient" "$versioned"
		[ "$suite" = peers ] || list_parts here '.*' "$others"
	)
else
	list=$(
		list_parts "${PEERS:-here}" '.*' "$found"
		if [ "$suite" = pairs ] && uses_default_peers; then
			# Debian 12 has MariaDB 10.11 and Redis 7.0, but no Valkey.
			list_parts sid '.*' ./test/pairs/valkey
			list_parts trixie '.*' ./test/pairs/mariadb
		fi
		if [ "$suite" = recovery ] && uses_default_peers; then
			for peers in trixie sid; do
				list_parts $peers '.*' './test/recovery/postgresdriver ./test/recovery/drain'
			done
		fi
		if [ "$suite" = disasters ] && uses_default_peers; then
			# Patroni 4 runs all tests except the one-hour test on an unreliable WAN.
			list_parts sid 'Test(Bench|WANCuts|Failsafe|Returning|Quorum).*' ./test/disasters
		fi
	)
fi
if [ -z "$list" ]; then
	echo "test/integration.sh: there is no suite \"$suite\", or it has no such tests" >&2
	exit 1
fi
list=$(echo "$list" | sort -s -n -k1,1 | cut -d' ' -f2-)

start_time=$(date +%s)
# test/install.sh must finish before any test starts, because it stops the servers that start while
# it runs. A chroot of test/root.sh already has all packages.
[ -n "${QUORATE_PEERS:-}" ] || test/install.sh
mkdir -p out
QUORATE_PROGRAMS=$(mktemp -d -p /tmp quorate-programs.XXXXXX) # The chroots share /tmp.
export QUORATE_PROGRAMS
trap 'rm -rf "$QUORATE_PROGRAMS"' EXIT
for peers in $(echo "$list" | cut -d' ' -f1 | sort -u); do prepare_chroot "$peers"; done &

# Everything is compiled once, before the first part, so that the compiler does not compete with
# running tests for CPU time.
"$go" build -buildvcs=false -o "$QUORATE_PROGRAMS" ./cmd/witnessd ./cmd/witnessctl ./cmd/witness-agent \
	./cmd/witness-bgp ./cmd/fence_witness ./cmd/witness-demo ./test/cmd/...
# The client libraries of the VM platforms take minutes to compile, so the other suites skip them.
if echo "$list" | grep -qE ' \./(test/virtual|fencing/vm)'; then
	"$go" build -buildvcs=false -tags vmclients -o "$QUORATE_PROGRAMS" ./cmd/witness-vmfence
fi
# shellcheck disable=SC2046 # The list is meant to be split.
"$go" list -export -test -tags $tags $(echo "$list" | cut -d' ' -f2 | sort -u) >/dev/null
printf '%5d s  to install and compile\n' $(($(date +%s) - start_time)) >"$QUORATE_PROGRAMS/times"

failed=0
run_in_parallel() {
	grep -vE " ($exclusive_tests)\$" | xargs -r -L1 -P "${AT_A_TIME:-$(($(nproc) + 1))}" test/integration.sh --part
}
echo "$list" | grep -vE "$later_packages" | run_in_parallel || failed=1
echo "$list" | grep -E "$later_packages" | run_in_parallel || failed=1
echo "$list" | grep -E " ($exclusive_tests)\$" | xargs -r -L1 test/integration.sh --part || failed=1
wait
if [ -s "$QUORATE_PROGRAMS/skipped" ]; then
	echo "== skipped tests"
	sort "$QUORATE_PROGRAMS/skipped"
fi
echo "== $suite took $(($(date +%s) - start_time)) s"
sort -rn "$QUORATE_PROGRAMS/times"
if [ -s "$QUORATE_PROGRAMS/failures" ]; then
	echo "== failed tests"
	cat "$QUORATE_PROGRAMS/failures"
fi
exit $failed
