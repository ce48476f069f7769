#!/bin/sh
# Measures Quorate and its peer in one run; needs root. Prints one line per
# measurement and appends it to out/bench.jsonl.
#   AGAINST=rev                 the witnesses of that commit are the peer: the etcd API, memory, and Patroni's failover
#   SHORT=1                     the same suites with three runs, and of Patroni's faults only the power loss
#   QUORATE_BENCH_RUNS=5        how often each fault is brought about on each side
#   QUORATE_BENCH_PARTS=a,b     of test/etcd: idle, load, json, watch, leases, failover; of test/patroni: power-loss, silent-loss,
#                               switchover, switchover-quorum, switchover-before-stop; of test/pairs: sentinel; of test/disasters: the
#                               scenarios in docs/dev/testing.md, such as kernel-panic or site-lost-sync
#   QUORATE_BENCH_PEER=only     Patroni over the peer alone
#   QUORATE_ORCHESTRATOR=path   the program of github.com/openark/orchestrator, which Debian lacks; without it MariaDB is not measured
set -eu
cd "$(dirname "$0")/.."

if [ "$(id -u)" -ne 0 ]; then
	echo "test/bench.sh: the laboratory makes network namespaces and needs root" >&2
	exit 1
fi
test/install.sh
suites="test/etcd test/pacemaker test/fencing fencing/redfish test/qdevice test/patroni test/pairs/valkey test/pairs/mariadb"
suites="$suites test/disasters/..."
[ -z "${AGAINST:-}${SHORT:-}" ] || suites="test/etcd test/patroni"
[ -z "${SHORT:-}" ] || : "${QUORATE_BENCH_RUNS:=3}" "${QUORATE_BENCH_PARTS:=idle,load,json,watch,leases,failover,power-loss}"
export QUORATE_BENCH_RUNS="${QUORATE_BENCH_RUNS:-5}" QUORATE_BENCH_PARTS="${QUORATE_BENCH_PARTS:-}" QUORATE_BENCH_AGAINST="${AGAINST:-}"
export CGO_ENABLED=0 # as the programs are built: what they share is compiled once
for suite in $suites; do
	"${GO:-go}" test -p 1 -vet=off -tags integration -count=1 -timeout 120m -run '^TestBench' -v "./$suite"
done
