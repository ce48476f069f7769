#!/bin/sh
# Benchmarks Quorate and comparable software in the same run. Each measurement is printed as one
# line and appended to out/bench.jsonl. The script requires root.
#
# Environment variables:
#   AGAINST=rev                Compare with the witnesses of this commit instead. This measures the
#                              etcd API, memory usage and Patroni's failover.
#   SHORT=1                    Run the same suites as AGAINST, with three runs each. The only
#                              Patroni failure is the power loss.
#   QUORATE_BENCH_RUNS=5       Inject each failure this many times for each side of the comparison.
#   QUORATE_BENCH_PARTS=a,b    Run only these benchmarks:
#                                test/etcd       idle, load, json, watch, leases, failover
#                                test/scale      footprint, or its parts footprint-idle,
#                                                footprint-wan, footprint-active, footprint-large
#                                                and footprint-mass-failure
#                                test/patroni    power-loss, silent-loss, switchover,
#                                                switchover-quorum, switchover-before-stop
#                                test/pairs      sentinel
#                                test/routing    sentinel-port, bgp
#                                test/storage    galera
#                                test/disasters  the scenarios in docs/dev/testing.md, such as
#                                                kernel-panic or site-lost-sync
#   QUORATE_BENCH_PEER=only    Measure Patroni only with the comparable software, without Quorate.
#   QUORATE_ORCHESTRATOR=path  Use this build of github.com/openark/orchestrator, which Debian does
#                              not package. Without it, MariaDB is not measured.
set -eu
cd "$(dirname "$0")/.."

if [ "$(id -u)" -ne 0 ]; then
	echo "test/bench.sh: root is required to create network namespaces" >&2
	exit 1
fi
test/install.sh
suites="test/etcd test/pacemaker test/fencing fencing/redfish test/qdevice test/patroni test/pairs/valkey test/pairs/mariadb"
suites="$suites test/disasters/... test/virtual/... test/routing/... test/storage/galera"
[ -z "${AGAINST:-}${SHORT:-}" ] || suites="test/etcd test/patroni"
if [ -n "${SHORT:-}" ]; then
	: "${QUORATE_BENCH_RUNS:=3}" "${QUORATE_BENCH_PARTS:=idle,load,json,watch,leases,failover,power-loss}"
fi
export QUORATE_BENCH_RUNS="${QUORATE_BENCH_RUNS:-5}" QUORATE_BENCH_PARTS="${QUORATE_BENCH_PARTS:-}"
export QUORATE_BENCH_AGAINST="${AGAINST:-}"
# The programs are also built without cgo, so the packages that the tests share are compiled once.
export CGO_ENABLED=0
[ -n "${AGAINST:-}${SHORT:-}" ] || test/scale/run.sh TestBenchFootprint
# Some suites have no named parts, and would run although only the footprint was requested.
echo "$QUORATE_BENCH_PARTS" | tr , '\n' | grep -qv '^footprint' || exit 0
for suite in $suites; do
	"${GO:-go}" test -p 1 -vet=off -tags integration,vmclients -count=1 -timeout 120m -run '^TestBench' -v "./$suite"
done
