#!/usr/bin/env bash
# Runs the campaigns, which take hours and are not part of CI. ROUNDS sets the number of rounds
# (default 20). Each round starts the simulator with a different seed. It also injects every kind of
# failure FAULT_ROUNDS times (default 10) while testing the etcd API.
set -euo pipefail
cd "$(dirname "$0")/.."
rounds=${ROUNDS:-20}
fault_rounds=${FAULT_ROUNDS:-10}
[ "$(id -u)" = 0 ] || { echo "test/campaigns.sh: root is required to create network namespaces" >&2; exit 1; }
go build -o bin/simulate ./witness/sim/simulate
for i in $(seq 1 "$rounds"); do
  echo "== round $i of $rounds"
  bin/simulate -seed "$((i * 1000003))" -schedules 100000 -steps 1000 -workers 2
  bin/simulate -seed "$((i * 1000003))" -schedules 10000 -corosync -workers 2
  go test -count=1 -timeout 2h -run TestSchedules -v ./fencing -args -schedules 100000 -first-seed "$((i * 1000003))"
  go test -count=1 -timeout 6h -run TestSchedules -v ./fencing/pdu \
    -args -schedules 1000000 -first-seed "$((i * 1000003))"
  go test -count=1 -parallel 16 -run TestMisconfiguredFenceDevices -v ./witness/host/fence \
    -args -slips 200 -first-seed "$((i * 1000003))"
  go test -count=1 ./witness/consensus -args -long
  go test -count=1 ./witness/etcdapi ./fencing/...
  QUORATE_ROUNDS=$fault_rounds go test -tags integration -count=1 -timeout 6h \
    -run 'TestLinearizable|TestLeases|TestLocks' -v ./test/etcd
  QUORATE_ROUNDS=50 go test -tags integration -count=1 -timeout 2h \
    -run 'TestLeaderDiesDuringRingCut|TestWitnessesIsolatedInTurn' -v ./test/pacemaker
  go test -tags integration -count=1 -timeout 2h -run TestReportedOutageMatchesClient -v ./test/patroni -args -all-failures
  table_tests="go test -tags integration -count=1 -timeout 2h"
  table_tests="$table_tests -run TestFailoverEligibility|TestMemberHealthEndpoints -v ./test/patroni -args -rows ."
  $table_tests
  go test -tags integration -count=1 -timeout 6h -run TestPrimaryIsolatedFromWitnesses -v ./test/patroni \
    -args -cuts 50 -seed "$i"
  for debian in trixie sid; do
    PEERS=$debian test/integration.sh peers
    test/root.sh $debian -- $table_tests
  done
  go test -tags integration -count=1 -timeout 2h -run TestPowerCut -v ./test/image \
    -args -full -cuts 50 -seed "$((i * 1000))"
  QUORATE_ONLY=all go test -tags integration -count=1 -timeout 1h -run TestClientFailoverTime -v ./test/dns
  go test -tags integration -count=1 -timeout 2h -run TestAnswersMatchKnotOrNSD -v ./test/dns \
    -args -seed 0 -zones 5000
  PEERS=here test/integration.sh all
done
make fuzz FUZZTIME=10m
