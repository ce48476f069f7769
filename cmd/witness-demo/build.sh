#!/usr/bin/env bash
# Builds the demo and witnessctl into a directory, and shows the progress. Inlining and debug information
# are turned off, which halves the compile time. Use `make build` for optimized programs.
set -euo pipefail
go=${GO:-go}
export CGO_ENABLED=0
mkdir -p "$1"
total=$("$go" list -deps ./cmd/witness-demo ./cmd/witnessctl | wc -l)
built=0
"$go" build -v -gcflags 'all=-l -dwarf=false' -ldflags '-s -w' -o "$1/" \
	./cmd/witness-demo ./cmd/witnessctl 2>&1 | while IFS= read -r line; do
	# A line with a space or a colon is not a package name. It reports an error or a module download.
	if [[ $line == *[\ :]* ]]; then
		echo "$line" >&2
		continue
	fi
	built=$((built + 1))
	if [ -t 1 ]; then
		printf '\rbuilding the demo: %d of %d packages ' "$built" "$total"
	elif [ $((built % 100)) -eq 1 ]; then
		echo "building the demo: $built of $total packages"
	fi
done
if [ -t 1 ]; then printf '\r\033[K'; fi
echo "built in $SECONDS s"
