#!/usr/bin/env bash
# Builds everything that a release ships into out/release: the same bytes each
# time from the same commit and the same version of Go. `make release` calls it.
set -euo pipefail
cd "$(dirname "$0")/.."

: "${GO:=go}" "${OUT:=out/release}" "${ARCHES:=amd64 arm64 arm}"
: "${VERSION:=$(git describe --tags --always --dirty)}"
: "${SOURCE_DATE_EPOCH:=$(git log -1 --format=%ct)}"
# nfpm's 200 modules stay out of go.mod. The next version needs a newer Go.
: "${BUILD_CACHE:=$($GO env GOCACHE)}" # of the programs; release-check.sh takes another one each time
: "${NFPM:=github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.48.0}"
: "${CYCLONEDX:=github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@v1.10.0}"
export SOURCE_DATE_EPOCH CGO_ENABLED=0 LC_ALL=C TZ=UTC
umask 022

programs="witnessd witnessctl witness-agent fence_witness"
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
rm -rf "$OUT"
mkdir -p "$OUT" "$stage/man" "$stage/completion" "$stage/tool"

dated=$(image/version.sh "$VERSION")
# v0.1.0-52-gabc comes after v0.1.0, for dpkg and rpm alike.
package_version=$(sed -E 's/^v//; s/-([0-9]+)-g/+\1.g/; s/-dirty/+dirty/; s/-/~/g' <<<"$VERSION")
case "$package_version" in [0-9]*.*) ;; *) package_version="0~${dated##*+}~$package_version" ;; esac # a hash has no order
mtime=$(date -u -d "@$SOURCE_DATE_EPOCH" +%Y-%m-%dT%H:%M:%SZ)

GOBIN=$stage/tool $GO install "$NFPM"
GOBIN=$stage/tool $GO install -trimpath "$CYCLONEDX" # An SBOM includes the hash of this program.
$GO build -o "$stage/tool/" ./cmd/mkimage ./cmd/witnessctl
$GO test -count=1 ./cmd/witnessd/command ./cmd/witnessctl/cli ./cmd/witness-agent ./witness/agent/fenceagent -run '^TestManPages?$' -man "$stage/man" >/dev/null
gzip -n9 "$stage"/man/*
for shell in bash zsh fish; do "$stage/tool/witnessctl" completion $shell >"$stage/completion/witnessctl.$shell"; done
gzip -n9c CHANGELOG.md >"$stage/changelog.gz"
for package in quorate quorate-agent; do
	printf '%s (%s-1) unstable; urgency=medium\n\n  * Release %s; changelog.gz has what is new.\n\n -- The authors of Quorate <maintainers@quorate.example>  %s\n' \
		$package "$package_version" "$VERSION" "$(date -u -R -d "@$SOURCE_DATE_EPOCH")" | gzip -n9 >"$stage/$package.changelog.gz"
done

build() { # ARCH
	local a=$1 bin=$stage/$1/bin name=quorate-${VERSION#v}-linux-$1
	mkdir -p "$bin" "$stage/$a/sbom"
	GOCACHE=$BUILD_CACHE GOOS=linux GOARCH=$a GOARM=7 $GO build -trimpath -buildvcs=false -ldflags "-s -w -buildid= -X main.version=$dated" -o "$bin/" $(printf './cmd/%s ' $programs)
	for p in $programs; do
		"$stage/tool/cyclonedx-gomod" bin -json -std -noserial -notimestamp -version "$VERSION" -output "$stage/$a/sbom/$p.cdx.json" "$bin/$p"
		cp "$stage/$a/sbom/$p.cdx.json" "$OUT/$name.$p.cdx.json"
	done

	mkdir "$stage/$name"
	cp -r "$bin" "$stage/man" "$stage/completion" LICENSE README.md CHANGELOG.md "$stage/$a/sbom" "$stage/$name/"
	mkdir "$stage/$name/systemd"
	cp image/package/*.service image/package/witnessd.yaml "$stage/$name/systemd/"
	install -D image/package/ocf-lease "$stage/$name/ocf/quorate/lease"
	tar -C "$stage" --format=gnu --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" -c "$name" | gzip -n9 >"$OUT/$name.tar.gz"
	"$stage/tool/mkimage" -arch "$a" -bin "$bin" -version "$VERSION" -out "$OUT/$name.oci.tar" >/dev/null

	for package in quorate quorate-agent; do
		sed -e "s|\${STAGE}/bin|$bin|; s|\${STAGE}/sbom|$stage/$a/sbom|; s|\${STAGE}|$stage|; s|\${ARCH}|${a/%arm/arm7}|; s|\${PACKAGE_VERSION}|$package_version|; s|\${MTIME}|$mtime|" \
			"image/package/$package.yaml" >"$stage/$package.yaml"
		for kind in deb rpm; do "$stage/tool/nfpm" package -f "$stage/$package.yaml" -p $kind -t "$OUT/" >/dev/null; done
	done
}
for a in $ARCHES; do build "$a"; done

(cd "$OUT" && sha256sum -- * >SHA256SUMS)
echo "| File | MB |"
echo "|---|---|"
(cd "$OUT" && for f in *; do printf '| %s | %s |\n' "$f" "$(stat -c %s "$f" | awk '{printf "%.1f", $1/1e6}')"; done)
