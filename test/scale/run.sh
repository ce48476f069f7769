#!/bin/sh
# Runs the tests of test/scale that match a pattern, in a new network namespace. Requires root.
# Usage: test/scale/run.sh PATTERN
set -eu
cd "$(dirname "$0")/../.."
export CGO_ENABLED=0
go_test="${GO:-go} test -vet=off -tags integration -count=1 -timeout 120m ./test/scale"
$go_test -run '^TestBuildPeers$' -args -growth
unshare -n sh -c "ip link set lo up && $go_test -v -run \"\$1\" -args -growth" sh "$1"
