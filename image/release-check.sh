#!/usr/bin/env bash
# Checks that the release is reproducible. It builds the current commit twice, in separate
# directories with separate build caches, and compares the bytes. ARCHES=amd64 is sufficient.
set -euo pipefail
cd "$(dirname "$0")/.."
work=$(mktemp -d)
trap 'chmod -R u+w "$work"; rm -rf "$work"' EXIT
for i in one two; do
	git clone -q . "$work/$i/src"
	(cd "$work/$i/src" && BUILD_CACHE=$work/$i/cache image/release.sh >/dev/null)
done
diff -r "$work/one/src/out/release" "$work/two/src/out/release"
echo "both builds are identical:"
cat "$work/one/src/out/release/SHA256SUMS"
