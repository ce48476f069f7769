#!/usr/bin/env bash
# Creates the boot files for the virtual machines of the storage tests. It requires root on amd64.
# Usage: guest.sh KERNEL DIR
#
# KERNEL is a directory that image/debian.sh has created. DIR receives the kernel, the first part of
# an initramfs, and a disk with Debian's storage programs. The packages are only unpacked, because
# installing them would load kernel modules and start servers on this machine.
set -euo pipefail
kernel=$(realpath "$1") dir=$(realpath -m "$2")
inputs_checksum=$(cat "$0" "$kernel/packages" | cksum)
[ "$(cat "$dir/made" 2>/dev/null)" != "$inputs_checksum" ] || exit 0
packages="busybox-static base-files dash bash coreutils grep sed util-linux mount kmod netbase iproute2 iputils-arping e2fsprogs
	drbd-utils nfs-kernel-server open-iscsi sg3-utils zfs-fuse"
rm -rf "$dir"
root=$dir/root
mkdir -p "$dir"/apt/{state/lists/partial,cache/archives/partial} "$root"/usr/{bin,sbin,lib,lib64} "$dir/early"
: >"$dir/apt/status"
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian bookworm main" \
	>"$dir/apt/sources.list"
cat >"$dir/apt/apt.conf" <<-END
	APT::Architecture "amd64"; APT::Architectures { "amd64"; };
	Dir::State "$dir/apt/state"; Dir::State::status "$dir/apt/status"; Dir::Cache "$dir/apt/cache";
	Dir::Etc::sourcelist "$dir/apt/sources.list"; Dir::Etc::sourceparts "/dev/null"; Dir::Etc::parts "/dev/null";
	Acquire::Languages "none"; APT::Sandbox::User "root";
END
export APT_CONFIG=$dir/apt/apt.conf
apt-get update -qq
# shellcheck disable=SC2086 # The list is meant to be split.
apt-get install -qq -y --download-only --no-install-recommends $packages >/dev/null
for link in bin sbin lib lib64; do ln -s "usr/$link" "$root/$link"; done
for deb in "$dir"/apt/cache/archives/*.deb; do
	case ${deb##*/} in perl* | libperl* | *python*) continue ;; esac
	dpkg-deb --fsys-tarfile "$deb" | tar -x -C "$root" --keep-directory-symlink --exclude=./usr/share/{doc,man,locale}
	echo "${deb##*/}" >>"$dir/packages"
done
printf 'root:x:0:0::/root:/bin/sh\nnobody:x:65534:65534::/:/bin/false\n' >"$root/etc/passwd"
printf 'root:x:0:\nnogroup:x:65534:\n' >"$root/etc/group"
ln -s /proc/mounts "$root/etc/mtab"
ln -sfn /run "$root/var/run"
ln -sfn /run/lock "$root/var/lock"

tree=$(echo "$kernel"/lib/modules/*)
mkdir -p "$root/lib/modules/${tree##*/}"
(cd "$tree" && cp -a --parents modules.* kernel/{crypto,lib,block,net/{sunrpc,dns_resolver}} \
	kernel/fs/{ext4,jbd2,mbcache.ko,overlayfs,nfs*,lockd,fuse,configfs,fscache,netfs} \
	kernel/drivers/{virtio,block,target,watchdog,scsi/*.ko,net/{virtio_net,net_failover}.ko} kernel/net/core \
	"$root/lib/modules/${tree##*/}")
chroot "$root" depmod "${tree##*/}"
# The initramfs needs busybox and the modules for mounting the disk, numbered in their load order.
cp "$root/bin/busybox" "$dir/early"
chroot "$root" modprobe -S "${tree##*/}" --show-depends -a virtio_pci virtio_blk virtio_net crc32c_generic ext4 overlay |
	awk '$1 == "insmod" && !seen[$2]++ { printf "%s %02d.ko\n", $2, ++n }' |
	while read -r from to; do cp "$root$from" "$dir/early/$to"; done
mke2fs -q -t ext4 -O ^has_journal -d "$root" "$dir/disk" 400M >/dev/null

# The kernel is decompressed here, because it takes seconds to decompress itself under emulation.
offset=$(LC_ALL=C grep -abo -m1 $'\xfd7zXZ' "$kernel"/boot/vmlinuz-* | head -1 | cut -d: -f1)
tail -c "+$((offset + 1))" "$kernel"/boot/vmlinuz-* | xz -dc --single-stream >"$dir/vmlinux" || [ -s "$dir/vmlinux" ]
rm -rf "$dir/apt"
echo "$inputs_checksum" >"$dir/made"
