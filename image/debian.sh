#!/usr/bin/env bash
# Unpacks Debian's kernel and systemd's boot loader into a directory, without installing them.
# Usage: image/debian.sh ARCH DIR
#
# The script does not use this machine's dpkg database, so an amd64 machine can build for arm64.
# The variables KERNEL and LOADER select other packages or versions, for example
# KERNEL=linux-image-6.1.0-48-amd64=6.1.172-1.
set -euo pipefail
arch=$1 dir=$2
[ ! -e "$dir/packages" ] || exit 0 # To get a newer kernel, remove the directory first.
rm -rf "$dir"
mkdir -p "$dir"/apt/{state/lists/partial,cache/archives/partial} "$dir/deb"
root=$(cd "$dir" && pwd)
: >"$root/apt/status"
suite=bookworm
cat >"$root/apt/sources.list" <<-END
	deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian $suite main
	deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian-security $suite-security main
END
cat >"$root/apt/apt.conf" <<-END
	APT::Architecture "$arch"; APT::Architectures { "$arch"; };
	Dir::State "$root/apt/state"; Dir::State::status "$root/apt/status"; Dir::Cache "$root/apt/cache";
	Dir::Etc::sourcelist "$root/apt/sources.list"; Dir::Etc::sourceparts "/dev/null"; Dir::Etc::parts "/dev/null";
	Acquire::Languages "none"; APT::Sandbox::User "root";
END
export APT_CONFIG=$root/apt/apt.conf
apt-get update -qq
kernel=${KERNEL:-$(apt-cache depends "linux-image-$arch" | sed -n 's/^ *Depends: \(linux-image-[0-9]\)/\1/p' | head -1)}
cd "$root/deb"
apt-get download -qq "$kernel" "${LOADER:-systemd-boot-efi}"
for deb in *.deb; do
	# The file name contains the version, which identifies the exact contents of the package.
	echo "$(sha256sum "$deb")" >>"$root/packages.tmp"
	dpkg-deb --fsys-tarfile "$deb" | tar -x -C "$root" --wildcards './boot/vmlinuz-*' './lib/modules/*' \
		'./usr/lib/systemd/boot/efi/*' './usr/share/doc/*/copyright' 2>/dev/null || true
done
rm -rf "$root/apt" "$root/deb"
ls "$root"/boot/vmlinuz-* "$root"/usr/lib/systemd/boot/efi/*.stub >/dev/null
mv "$root/packages.tmp" "$root/packages"
cat "$root/packages"
