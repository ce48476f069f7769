#!/usr/bin/env bash
# Checks that the release is reproducible, and that users can verify it. The script builds the current
# commit twice with the same key and kernels, in separate directories with separate build caches.
# ARCHES=amd64 is sufficient. BUILD_CACHE=DIR shares one cache, which is faster but checks less.
set -euo pipefail
cd "$(dirname "$0")/.."
fail() { echo "release-check: $*" >&2; exit 1; }
work=$(mktemp -d)
trap 'chmod -R u+w "$work"; rm -rf "$work"' EXIT
openssl genpkey -algorithm ed25519 -out "$work/key"
for i in one two; do git clone -q . "$work/$i/src"; done
for i in one two; do
	BUILD_CACHE=${BUILD_CACHE:-$work/$i/cache} KEY=$work/key KERNEL_DIR=$work OUT=$work/$i/release \
		"$work/$i/src/image/release.sh" >/dev/null
done
verify=$(grep -E '^(openssl pkeyutl|sha256sum) ' docs/guides/verify-release.md)
cd "$work/one/release"

# qemu-img writes random IDs into VHDX and VMDK files, so those are compared with the raw image.
diff -r -x '*.vhdx' -x '*.ova' -x 'SHA256SUMS*' . "$work/two/release"
shopt -s nullglob
for file in *.qcow2 *.vhdx *.ova; do
	gzip -dc "${file%.*}.img.gz" >"$work/raw"
	if [[ $file == *.ova ]]; then
		tar -xf "$file" -C "$work" quorate.vmdk
		file=$work/quorate.vmdk
	fi
	qemu-img compare -q "$work/raw" "$file" || fail "$file differs from the raw image"
done

# The commands run without -e, as they do in the shell of a user.
bash -c "$verify" || fail "the documented commands reject the release"
archives=(*.tar.gz)
echo >>"${archives[0]}"
! bash -c "$verify" &>/dev/null || fail "the documented commands accept a modified file"
sha256sum "${archives[0]}" >SHA256SUMS
! bash -c "$verify" &>/dev/null || fail "the documented commands accept modified checksums"
echo "both builds have the same contents, and the documented commands detect modified files"
