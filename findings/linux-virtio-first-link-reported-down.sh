#!/usr/bin/env bash
# Linux briefly reports the first of two connected virtio interfaces as down, but not the second one.
#
# The test uses Linux 6.1.172 (Debian 12) in QEMU. It loads virtio_net, sets both interfaces up, and
# reads their operational state and their carrier flag at once, and again after three seconds.
#
#   at once     eth0=down,1 eth1=unknown,1
#   after 3 s   eth0=up,1 eth1=up,1
#
# The driver turns each carrier off and then on. The kernel handles the first change immediately, and
# delays the other changes for up to a second (net/core/link_watch.c). A program that accepts the
# states "up" and "unknown", as Documentation/networking/operstates.rst recommends, therefore finds
# only the second interface usable.
#
# Run this script on Debian 12 for amd64. It unpacks the packages in a temporary directory, installs
# nothing, and takes about 20 seconds.
set -euo pipefail
export LC_ALL=C
kernel=6.1.0-48-amd64
t=$(mktemp -d)
trap 'rm -rf "$t"' EXIT
cd "$t"
mkdir -p debs/partial root initrd/sys
apt-get install -qq -y --download-only --reinstall --no-install-recommends -o Debug::NoLocking=1 \
	-o APT::Sandbox::User=root -o Dir::Cache::archives="$t/debs" qemu-system-{x86,common,data} seabios >/dev/null
(cd debs && apt-get download -qq -o APT::Sandbox::User=root "linux-image-$kernel=6.1.172-1" busybox-static)
for deb in debs/*.deb; do dpkg-deb -x "$deb" root; done

cp root/bin/busybox initrd/
find root/lib/modules \( -name 'virtio*.ko' -o -name '*failover.ko' \) -exec cp {} initrd/ \;
cat >initrd/init <<'END'
#!/busybox sh
report() {
	line=$1
	for name in eth0 eth1; do
		read -r state </sys/class/net/$name/operstate
		read -r carrier </sys/class/net/$name/carrier
		line="$line $name=$state,$carrier"
	done
	echo "$line"
}
/busybox mount -t sysfs sysfs /sys
for module in virtio virtio_ring virtio_pci_legacy_dev virtio_pci_modern_dev virtio_pci failover net_failover; do
	/busybox insmod /$module.ko
done
/busybox insmod /virtio_net.ko
/busybox ip link set eth0 up
/busybox ip link set eth1 up
report "at once:"
/busybox sleep 3
report "after 3 s:"
/busybox poweroff -f
END
chmod +x initrd/init
(cd initrd && find . | ./busybox cpio -o -H newc) >initrd.cpio 2>/dev/null

# With -icount, the guest's clock counts instructions, so the speed of this machine does not matter.
libraries=$t/root/usr/lib/x86_64-linux-gnu
seen=$(LD_LIBRARY_PATH=$libraries:$t/root/lib/x86_64-linux-gnu QEMU_MODULE_DIR=$libraries/qemu timeout 300 \
	root/usr/bin/qemu-system-x86_64 -L root/usr/share/qemu -L root/usr/share/seabios -icount shift=0,sleep=off \
	-nodefaults -display none -serial stdio -no-reboot -m 256 -kernel "root/boot/vmlinuz-$kernel" -initrd initrd.cpio \
	-append 'console=ttyS0 quiet panic=-1' \
	-netdev user,id=a,restrict=on -device virtio-net-pci,netdev=a,romfile= \
	-netdev user,id=b,restrict=on -device virtio-net-pci,netdev=b,romfile= </dev/null | tr -d '\r' | grep eth0=)
echo "$seen"
if [ "$seen" != $'at once: eth0=down,1 eth1=unknown,1\nafter 3 s: eth0=up,1 eth1=up,1' ]; then
	echo "this has changed" >&2
	exit 1
fi
