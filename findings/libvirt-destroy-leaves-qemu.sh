#!/usr/bin/env bash
# libvirt reports that it has destroyed a VM whose QEMU process still exists, and whose last write arrives later.
#
# The test uses libvirt 9.0.0-4+deb12u2 with QEMU 7.2 (Debian 12). The disk of the VM is a loop device whose backing
# file system is frozen, so a write waits in the kernel, as it does if a SAN has lost all paths.
#
#   virsh destroy      exits with 0 after about 80 s
#   virsh domstate     waits for the destroy, and then prints "shut off (destroyed)"
#   QEMU               still exists, and the disk changes when the storage responds again
#
# virProcessKillPainfullyDelay sets the error "Failed to terminate process", but returns 0. Upstream has fixed that in
# commit 51a074e74c, which Debian 12 does not include. Afterwards the VM cannot be told from one that has really
# stopped. A fence agent must therefore distrust a slow destroy, and must remember it for every retry.
#
# Run this script as root on Debian 12. It takes about two minutes. It unpacks the packages in a temporary directory,
# installs nothing, and runs in its own namespaces.
set -euo pipefail
export PATH=/usr/sbin:/usr/bin LC_ALL=C
if [ $# = 0 ]; then
	t=$(mktemp -d)
	trap 'rm -rf "$t"' EXIT
	mkdir -p "$t/debs/partial" "$t"/root/usr/{bin,sbin,lib}
	ln -s usr/{bin,sbin,lib} "$t/root"
	apt-get install -qq -y --download-only --reinstall --no-install-recommends -o Debug::NoLocking=1 \
		-o APT::Sandbox::User=root -o Dir::Cache::archives="$t/debs" qemu-system-x86 e2fsprogs \
		{libvirt0,libvirt-clients,libvirt-daemon,libvirt-daemon-driver-qemu}=9.0.0-4+deb12u2 >/dev/null
	for deb in "$t"/debs/*.deb; do dpkg-deb --fsys-tarfile "$deb" | tar -x --keep-directory-symlink -C "$t/root"; done
	unshare --mount --net --pid --fork --kill-child --mount-proc bash "$0" "$t"
	exit
fi

cd "$1"
mount -t overlay overlay -o "lowerdir=$PWD/root/usr:/usr" /usr
for dir in /run /var/lib /var/log /var/cache /sys/fs/cgroup; do mount -t tmpfs tmpfs $dir; done
mkdir /run/upper /run/work storage
mount -t overlay overlay -o lowerdir=/etc,upperdir=/run/upper,workdir=/run/work /etc
for program in /usr/bin/qemu-system-*; do # libvirt would spend seconds on probing each emulator.
	[ "$program" = /usr/bin/qemu-system-x86_64 ] || mount --bind /dev/null "$program"
done
mkdir -p /etc/libvirt /var/log/libvirt
echo 'libvirt-qemu:x:64055:64055::/:/bin/false' >>/etc/passwd
echo 'libvirt-qemu:x:64055:' >>/etc/group
echo 'auth_unix_rw = "none"' >/etc/libvirt/libvirtd.conf
printf '%s\n' 'user = "root"' 'group = "root"' 'security_driver = "none"' 'cgroup_controllers = []' \
	'namespaces = []' 'stdio_handler = "file"' >/etc/libvirt/qemu.conf
libvirtd --daemon

truncate -s 16M storage.img
mkfs.ext4 -q storage.img
mount -o loop storage.img storage
# The boot sector keeps writing a counter to the second sector.
program='fa31c08ed88ec08ed0bc007cfbf4f466ff06007eb80103b90200ba8000bb007ecd13ebe9'
printf '%b' "$(sed 's/../\\x&/g' <<<"$program")" >storage/disk
truncate -s 510 storage/disk
printf '\x55\xaa' >>storage/disk
truncate -s 1M storage/disk
disk=$(losetup --find --show storage/disk)
trap 'fsfreeze --unfreeze storage 2>/dev/null || true; losetup --detach "$disk"' EXIT
counter() { od -An -tu4 -j512 -N4 storage/disk | tr -d ' '; }

cat >vm.xml <<END
<domain type='qemu'>
  <name>db1</name> <memory unit='MiB'>16</memory> <os><type arch='x86_64' machine='pc'>hvm</type></os>
  <devices>
    <controller type='usb' model='none'/> <memballoon model='none'/>
    <disk type='block'><driver type='raw' cache='none'/><source dev='$disk'/><target dev='hda'/></disk>
  </devices>
</domain>
END
export LIBVIRT_DEFAULT_URI=qemu:///system
virsh -q define vm.xml
virsh -q start db1
qemu=$(cat /run/libvirt/qemu/db1.pid)
for _ in $(seq 300); do
	[ "$(counter)" = 0 ] || break
	sleep 0.2
done

fsfreeze --freeze storage
sleep 3
began=$SECONDS
timeout 150 virsh -q destroy db1 &
destroy=$!
sleep 5
timeout 5 virsh -q domstate db1 || echo "during the destroy: domstate does not respond"
timeout 20 virsh -q version --daemon >/dev/null && echo "during the destroy: version responds"
code=0
wait $destroy || code=$?
state=$(timeout 20 virsh -q domstate --reason db1)
exists=no
[ -z "$(find "/proc/$qemu/task" -mindepth 1 -maxdepth 1 ! -name "$qemu")" ] || exists=yes
before=$(counter)
echo "destroy: exit code $code after $((SECONDS - began)) s; state: $state; QEMU still has a thread: $exists"
fsfreeze --unfreeze storage
sleep 3
echo "counter on the disk: $before after the destroy, $(counter) after the storage has recovered"
if [ "$code, $state, $exists" != "0, shut off (destroyed), yes" ] || [ "$before" = "$(counter)" ]; then
	echo "this has changed" >&2
	exit 1
fi
