#!/usr/bin/env bash
# Runs every fuzz test for the given time, and stops at the first failure. `make fuzz` calls this script.
#
# Usage: test/fuzz.sh DURATION    (for example, test/fuzz.sh 2m)
set -euo pipefail
cd "$(dirname "$0")/.."
duration=${1:?give the time for each fuzz test, for example 2m}

for package in $(grep -rlE '^func Fuzz' --include='*_test.go' . | xargs -n1 dirname | sort -u); do
	names=$(grep -hoE '^func Fuzz[A-Za-z0-9_]*' "$package"/*_test.go | sed 's/func //' | sort -u)
	for name in $names; do
		echo "== $package $name"
		# By default, Go minimizes each new input for up to a minute. Fuzz tests with large inputs then do little else.
		"${GO:-go}" test -tags vmclients "$package" -run '^$' -fuzz "^$name\$" -fuzztime "$duration" -fuzzminimizetime 10x
	done
done
