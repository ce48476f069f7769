#!/usr/bin/env bash
# Checks that the disk image is reproducible. It builds the image twice, a few seconds apart, and
# compares the bytes. Without BOARD, the image is signed for Secure Boot.
# Usage: image/disk-check.sh [ARCH [BOARD]]
set -euo pipefail
cd "$(dirname "$0")/.."
arch=${1:-amd64}
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
"${GO:-go}" run ./cmd/mkimage keys -dir "$stage/keys" >/dev/null
image_flags=(-secure-boot "$stage/keys")
[ -z "${2:-}" ] || image_flags=(-board "$2")
for n in 1 2; do
	SOURCE_DATE_EPOCH=1700000000 "${GO:-go}" run ./cmd/mkimage disk -arch "$arch" -compression-level 1 \
		-version v0.0.1 "${image_flags[@]}" -out "$stage/$n.img" >/dev/null
	sleep 3 # FAT timestamps have a resolution of two seconds.
done
cmp "$stage/1.img" "$stage/2.img"
[ -n "${2:-}" ] || cmp "$stage/1.efi" "$stage/2.efi"
echo "both builds of the disk image for $arch are identical"
