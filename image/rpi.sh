#!/usr/bin/env bash
# Creates links to the kernel and the firmware of the Raspberry Pi in a directory.
# image/rpi/go.mod pins their versions, and image/rpi/go.sum pins their checksums.
# Usage: image/rpi.sh DIR
set -euo pipefail
mkdir -p "$1"
dir=$(cd "$1" && pwd)
cd "$(dirname "$0")/rpi"
for part in kernel=kernel.rpi firmware=firmware; do
	from=$("${GO:-go}" mod download -json "github.com/gokrazy/${part#*=}" | sed -n 's/^\t"Dir": "\(.*\)",$/\1/p')
	ln -sfn "$from" "$dir/${part%%=*}"
done
