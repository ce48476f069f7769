#!/usr/bin/env bash
# Builds and signs all release files in out/release. `make release` calls this script.
# docs/dev/releases.md describes the files, and the variables KEY, ARCHES and APPLIANCES.
set -euo pipefail
cd "$(dirname "$0")/.."

: "${GO:=go}" "${OUT:=out/release}" "${ARCHES:=amd64 arm64 arm}"
: "${APPLIANCES:=yes}" "${KEY:=}"
: "${VERSION:=$(git describe --tags --match 'v*' --always --dirty)}"
: "${SOURCE_DATE_EPOCH:=$(git log -1 --format=%ct)}"
# This is the build cache for the released programs. release-check.sh uses a new one for each build.
: "${BUILD_CACHE:=$($GO env GOCACHE)}"
# nfpm is not in go.mod, because it depends on 200 modules. It requires Go 1.27.4 or later.
: "${NFPM:=github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.49.1}"
: "${CYCLONEDX:=github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@v1.10.0}"
export SOURCE_DATE_EPOCH CGO_ENABLED=0 LC_ALL=C TZ=UTC PATH=$PATH:/usr/sbin:/sbin
umask 022

programs="witnessd witnessctl witness-vmfence witness-bgp witness-agent fence_witness"
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
# The kernels are downloaded for each release, so that it has Debian's latest security fixes.
# release-check.sh gives both of its builds the same directory.
: "${KERNEL_DIR:=$stage}"

fail() { echo "release: $*" >&2; exit 1; }

# Missing tools and a wrong key are reported before the build, which takes many minutes.
case $APPLIANCES in
yes)
	for tool in apt-get dpkg-deb mkfs.fat mcopy mke2fs zstd qemu-img jq; do
		command -v $tool >/dev/null || fail "cannot build the appliance images without $tool." \
			"Install the Debian packages dosfstools, mtools, e2fsprogs, zstd, qemu-utils and jq, or set APPLIANCES=no."
	done
	;;
no) ;;
*) fail "APPLIANCES must be yes or no." ;;
esac
[[ $(openssl version) =~ ^OpenSSL\ [3-9] ]] || fail "cannot sign the release. Install OpenSSL 3 or later."
key=${KEY:-$stage/throwaway.key}
[ -n "$KEY" ] || openssl genpkey -algorithm ed25519 -out "$key"
[[ $(openssl pkey -in "$key" -passin pass: -noout -text_pub) == ED25519* ]] ||
	fail "$key is not an unencrypted Ed25519 private key. Create one with 'openssl genpkey -algorithm ed25519'."

rm -rf "$OUT"
mkdir -p "$OUT" "$stage/man" "$stage/completion" "$stage/tool"

dated_version=$(image/version.sh "$VERSION")
# The version is rewritten so that both dpkg and rpm sort v0.1.0, v0.1.0-dirty and v0.1.0-52-gabc
# in this order.
package_version=$(sed -E 's/^v//; s/-([0-9]+)-g/+\1.g/; s/-dirty/+0.dirty/; s/-/~/g' <<<"$VERSION")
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

# build_programs ARCH DIR PROGRAM... writes the programs to DIR/bin, and their SBOMs to DIR/sbom and $OUT.
build_programs() {
	local arch=$1 dir=$2 program
	shift 2
	mkdir -p "$dir/bin" "$dir/sbom"
	GOCACHE=$BUILD_CACHE GOOS=linux GOARCH=$arch GOARM=7 $GO build -tags vmclients -trimpath -buildvcs=false \
		-ldflags "-s -w -buildid= -X main.version=$dated_version -X main.built=$SOURCE_DATE_EPOCH" \
		-o "$dir/bin/" "${@/#/./cmd/}"
	for program in "$@"; do
		"$stage/tool/cyclonedx-gomod" bin -json -std -noserial -notimestamp -version "$VERSION" \
			-output "$dir/sbom/$program.cdx.json" "$dir/bin/$program"
		cp "$dir/sbom/$program.cdx.json" "$OUT/quorate-${VERSION#v}-linux-$arch.$program.cdx.json"
	done
}

# build_architecture builds the programs, SBOMs, archives and packages for one architecture.
build_architecture() {
	local arch=$1 bin=$stage/$1/bin name=quorate-${VERSION#v}-linux-$1
	build_programs "$arch" "$stage/$arch" $programs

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

# build_appliance TARGET ARCH PURLS FLAG... builds the images and the update file of an appliance. Its
# SBOM lists PURLS, which has one package URL on each line, and the programs that have their own SBOMs.
build_appliance() {
	local name=quorate-${VERSION#v}-appliance-$1 arch=$2 purls=$3
	shift 3
	"$stage/tool/mkimage" disk -arch "$arch" -bin "$stage/$arch/bin" -version "$dated_version" -key "$key" \
		-out "$OUT/$name.img" ${LEVEL:+-compression-level "$LEVEL"} "$@" >/dev/null
	gzip -n "$OUT/$name.img"
	jq -Rn --arg name "$name" --arg version "$VERSION" --arg prefix "quorate-${VERSION#v}-linux-$arch" '{
		bomFormat: "CycloneDX", specVersion: "1.6", version: 1,
		metadata: {component: {type: "operating-system", $name, $version}},
		components: [
			(inputs | {type: "library", purl: .} + capture("/(?<name>[^/@]+)@(?<version>[^?]+)")),
			("witness-init", "witnessd", "witness-vmfence", "witness-bgp" | {
				type: "application", name: ., $version,
				externalReferences: [{type: "bom", url: "\($prefix).\(.).cdx.json"}]
			})
		]}' <<<"$purls" >"$OUT/$name.cdx.json"
}

# build_appliances builds all appliances for one architecture, from the programs of its packages.
build_appliances() {
	local arch=$1 debian=$KERNEL_DIR/debian-$1 formats=qcow2,vhdx purls
	[ "$arch" != amd64 ] || formats+=,ova
	build_programs "$arch" "$stage/$arch" witness-init
	image/debian.sh "$arch" "$debian" >/dev/null
	purls=$(sed -E 's|.* (.*)_(.*)_(.*)\.deb|pkg:deb/debian/\1@\2?arch=\3|' "$debian/packages")
	build_appliance "$arch" "$arch" "$purls" -debian "$debian" -format $formats
	if [ "$arch" = arm64 ]; then
		GO=$GO image/rpi.sh out/rpi
		purls=$(sed -nE 's|^\t(\S+) (v\S+)|pkg:golang/\1@\2|p' image/rpi/go.mod)
		build_appliance rpi arm64 "$purls" -board rpi
	fi
}

for arch in $ARCHES; do
	build_architecture "$arch"
	if [ "$APPLIANCES" = yes ] && [ "$arch" != arm ]; then build_appliances "$arch"; fi
done

# The public key of a throwaway build has another name, so that the documented verification fails.
public_key=quorate-release.pub
if [ -z "$KEY" ]; then
	public_key=throwaway.pub
	cat >"$OUT/THROWAWAY-KEY.txt" <<-END
		This build is signed only with a throwaway key, which was deleted after the build. Do not publish it.
		The signature does not show who built these files.
		An appliance that is installed from this build can never be upgraded over the network.
		To sign with your own key, run: make release KEY=FILE
	END
fi
openssl pkey -in "$key" -pubout -out "$OUT/$public_key"
# GitHub replaces "~" in the names of release files, which would then differ from those in SHA256SUMS.
(cd "$OUT" && for f in *; do [[ $f != *~* ]] || mv "$f" "${f//\~/.}"; done)
(cd "$OUT" && sha256sum -- * >SHA256SUMS)
openssl pkeyutl -sign -rawin -inkey "$key" -in "$OUT/SHA256SUMS" -out "$OUT/SHA256SUMS.sig"
openssl pkeyutl -verify -rawin -pubin -inkey "$OUT/$public_key" -in "$OUT/SHA256SUMS" \
	-sigfile "$OUT/SHA256SUMS.sig" >/dev/null

echo "| File | MB |"
echo "|---|---|"
(cd "$OUT" && for f in *; do printf '| %s | %s |\n' "$f" "$(stat -c %s "$f" | awk '{printf "%.1f", $1/1e6}')"; done)
[ -n "$KEY" ] || sed 's/^/WARNING: /' "$OUT/THROWAWAY-KEY.txt" >&2
