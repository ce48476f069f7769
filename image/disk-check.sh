#!/usr/bin/env bash
# Makes the same disk image, signed for Secure Boot, twice and some seconds apart, and
# compares the bytes: image/disk-check.sh [ARCH [BOARD]].
set -euo pipefail
cd "$(dirname "$0")/.."
arch=${1:-amd64}
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
"${GO:-go}" run ./cmd/mkimage keys -dir "$stage/keys" >/dev/null
how=(-secure-boot "$stage/keys")
[ -z "${2:-}" ] || how=(-board "$2")
for n in 1 2; do
	SOURCE_DATE_EPOCH=1700000000 "${GO:-go}" run ./cmd/mkimage disk -arch "$arch" -compression-level 1 -version v0.0.1 "${how[@]}" -out "$stage/$n.img" >/dev/null
	sleep 3 # FAT counts in steps of two seconds
done
cmp "$stage/1.img" "$stage/2.img"
[ -n "${2:-}" ] || cmp "$stage/1.efi" "$stage/2.efi"
echo "the disk image for $arch is the same twice"
