#!/usr/bin/env bash
# Builds all release files in out/release. `make release` calls this script. The same commit and the
# same version of Go always produce the same bytes.
set -euo pipefail
cd "$(dirname "$0")/.."

: "${GO:=go}" "${OUT:=out/release}" "${ARCHES:=amd64 arm64 arm}"
: "${VERSION:=$(git describe --tags --match 'v*' --always --dirty)}"
: "${SOURCE_DATE_EPOCH:=$(git log -1 --format=%ct)}"
# This is the build cache for the released programs. release-check.sh uses a new one for each build.
: "${BUILD_CACHE:=$($GO env GOCACHE)}"
# nfpm is not in go.mod, because it depends on 200 modules. Its next version requires a newer Go.
: "${NFPM:=github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.48.0}"
: "${CYCLONEDX:=github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@v1.10.0}"
export SOURCE_DATE_EPOCH CGO_ENABLED=0 LC_ALL=C TZ=UTC
umask 022

programs="witnessd witnessctl witness-vmfence witness-bgp witness-agent fence_witness"
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
rm -rf "$OUT"
mkdir -p "$OUT" "$stage/man" "$stage/completion" "$stage/tool"

dated_version=$(image/version.sh "$VERSION")
# The version is rewritten so that both dpkg and rpm sort v0.1.0-52-gabc after v0.1.0.
package_version=$(sed -E 's/^v//; s/-([0-9]+)-g/+\1.g/; s/-dirty/+dirty/; s/-/~/g' <<<"$VERSION")
case "$package_version" in
[0-9]*.*) ;;
*) package_version="0~${dated_version##*+}~$package_version" ;; # Commit hashes have no order, so the time comes first.
esac
mtime=$(date -u -d "@$SOURCE_DATE_EPOCH" +%Y-%m-%dT%H:%M:%SZ)

GOBIN=$stage/tool $GO install "$NFPM"
GOBIN=$stage/tool $GO install -trimpath "$CYCLONEDX" # An SBOM includes the hash of this program.
$GO build -o "$stage/tool/" ./cmd/mkimage ./cmd/witnessctl
$GO test -count=1 ./cmd/witnessd/command ./cmd/witnessctl/cli ./cmd/witness-agent ./witness/agent/fenceagent \
	-run '^TestManPages?$' -man "$stage/man" >/dev/null
cp image/package/witness-vmfence.8 image/package/witness-bgp.8 "$stage/man/"
gzip -n9 "$stage"/man/*
for shell in bash zsh fish; do "$stage/tool/witnessctl" completion $shell >"$stage/completion/witnessctl.$shell"; done
gzip -n9c CHANGELOG.md >"$stage/changelog.gz"
for package in quorate quorate-agent; do
	printf '%s (%s-1) unstable; urgency=medium\n\n  * Release %s; changelog.gz has what is new.\n\n -- The authors of Quorate <maintainers@quorate.example>  %s\n' \
		$package "$package_version" "$VERSION" "$(date -u -R -d "@$SOURCE_DATE_EPOCH")" | gzip -n9 >"$stage/$package.changelog.gz"
done

# build_architecture builds the programs, SBOMs, archives and packages for one architecture.
build_architecture() {
	local arch=$1 bin=$stage/$1/bin name=quorate-${VERSION#v}-linux-$1
	mkdir -p "$bin" "$stage/$arch/sbom"
	GOCACHE=$BUILD_CACHE GOOS=linux GOARCH=$arch GOARM=7 $GO build -tags vmclients -trimpath -buildvcs=false \
		-ldflags "-s -w -buildid= -X main.version=$dated_version" -o "$bin/" $(printf './cmd/%s ' $programs)
	for program in $programs; do
		"$stage/tool/cyclonedx-gomod" bin -json -std -noserial -notimestamp -version "$VERSION" \
			-output "$stage/$arch/sbom/$program.cdx.json" "$bin/$program"
		cp "$stage/$arch/sbom/$program.cdx.json" "$OUT/$name.$program.cdx.json"
	done

	mkdir "$stage/$name"
	cp -r "$bin" "$stage/man" "$stage/completion" LICENSE README.md CHANGELOG.md "$stage/$arch/sbom" "$stage/$name/"
	mkdir "$stage/$name/systemd"
	cp image/package/*.service image/package/witnessd.yaml "$stage/$name/systemd/"
	install -D image/package/ocf-lease "$stage/$name/ocf/quorate/lease"
	tar -C "$stage" --format=gnu --sort=name --owner=0 --group=0 --numeric-owner \
		--mtime="@$SOURCE_DATE_EPOCH" -c "$name" | gzip -n9 >"$OUT/$name.tar.gz"
	"$stage/tool/mkimage" -arch "$arch" -bin "$bin" -version "$VERSION" -out "$OUT/$name.oci.tar" >/dev/null

	for package in quorate quorate-agent; do
		sed -e "s|\${STAGE}/bin|$bin|; s|\${STAGE}/sbom|$stage/$arch/sbom|; s|\${STAGE}|$stage|" \
			-e "s|\${ARCH}|${arch/%arm/arm7}|; s|\${PACKAGE_VERSION}|$package_version|; s|\${MTIME}|$mtime|" \
			"image/package/$package.yaml" >"$stage/$package.yaml"
		for kind in deb rpm; do "$stage/tool/nfpm" package -f "$stage/$package.yaml" -p $kind -t "$OUT/" >/dev/null; done
	done
}
for arch in $ARCHES; do build_architecture "$arch"; done

(cd "$OUT" && sha256sum -- * >SHA256SUMS)
echo "| File | MB |"
echo "|---|---|"
(cd "$OUT" && for f in *; do printf '| %s | %s |\n' "$f" "$(stat -c %s "$f" | awk '{printf "%.1f", $1/1e6}')"; done)
