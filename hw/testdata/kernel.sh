#!/bin/sh
# Unpacks Debian's arm64 kernel into a directory, on a machine of any architecture. apt runs with a
# private configuration, and nothing is installed.
set -eu
to=$1
mkdir -p "$to/apt/state/lists/partial" "$to/apt/cache/archives/partial"
touch "$to/apt/state/status"
apt() {
	command=$1
	shift
	"$command" -q -o "Dir::State=$to/apt/state" -o "Dir::State::status=$to/apt/state/status" -o "Dir::Cache=$to/apt/cache" \
		-o APT::Architecture=arm64 -o APT::Architectures=arm64 -o APT::Sandbox::User=root "$@"
}
apt apt-get update
package=$(apt apt-cache depends linux-image-arm64 | sed -n 's/.*Depends: //p' | head -n 1)
cd "$to"
apt apt-get download "$package"
dpkg-deb -x "$package"_*.deb .
rm -r apt "$package"_*.deb
