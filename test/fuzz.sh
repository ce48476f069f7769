#!/usr/bin/env bash
# Runs every fuzz test for the given time, and stops at the first failure. `make fuzz` calls this script.
#
# Usage: test/fuzz.sh DURATION    (for example, test/fuzz.sh 2m)
set -euo pipefail
cd "$(dirname "$0")/.."
duration=${1:?give the time for each fuzz test, for example 2m}
log=$(mktemp)
trap 'rm -f "$log"' EXIT

# By default, Go minimizes each new input for up to a minute. Fuzz tests with large inputs then do little else.
run_fuzz_test() {
	"${GO:-go}" test -tags vmclients "$1" -run '^$' -fuzz "^$2\$" -fuzztime "$duration" -fuzzminimizetime 10x 2>&1 |
		tee "$log"
}

# Go 1.26 sometimes reports the normal end of -fuzztime as a failure (https://go.dev/issue/75804).
# The message then has no file name, and Go saves no failing input.
go_reported_time_limit() {
	grep -qx '    context deadline exceeded' "$log" && ! grep -q 'Failing input written' "$log"
}

for package in $(grep -rlE '^func Fuzz' --include='*_test.go' . | xargs -n1 dirname | sort -u); do
	names=$(grep -hoE '^func Fuzz[A-Za-z0-9_]*' "$package"/*_test.go | sed 's/func //' | sort -u)
	for name in $names; do
		echo "== $package $name"
		if run_fuzz_test "$package" "$name"; then
			continue
		fi
		go_reported_time_limit || exit 1
		echo "Go reported the end of the fuzzing time as a failure. Running $name once more."
		run_fuzz_test "$package" "$name"
	done
done
