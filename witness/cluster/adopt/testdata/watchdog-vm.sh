#!/bin/sh
# Boots Debian's kernel in QEMU with this machine's /usr, systemd and emulated watchdog hardware,
# and runs watchdog-guest.py there. The argument is a directory with demo.py and config.yml.
# The guest cannot change this machine's files. A reset of the guest ends QEMU.
set -eu
guest=$(realpath "$(dirname "$0")/watchdog-guest.py")
cd "$1"
kernel=$(apt-cache depends linux-image-amd64 | sed -n 's/.*Depends: //p' | head -n 1)
apt-get -qq -o APT::Sandbox::User=root download "$kernel" busybox-static
dpkg-deb --fsys-tarfile busybox-static_*.deb | tar -x --wildcards --transform 's,.*/,,' '*bin/busybox'
dpkg-deb --fsys-tarfile "$kernel"_*.deb | tar -x --wildcards '*/vmlinuz-*' '*/drivers/virtio/*' '*/9p/*' '*/fs/netfs/*' \
	'*/drivers/watchdog/*' '*/drivers/char/ipmi/*' '*/fscache*'
mkdir -p initrd/bin initrd/lib
cp busybox initrd/bin/
mv lib/modules initrd/lib/
cp "$guest" demo.py config.yml initrd/
cat >initrd/init <<'END'
#!/bin/busybox sh
/bin/busybox --install -s /bin
depmod
for module in virtio_pci 9pnet_virtio 9p; do modprobe $module; done
mkdir /new
mount -t tmpfs tmpfs /new
cd /new
mkdir -p usr sbin test dev proc sys run etc/patroni etc/systemd/system
mount -t 9p -o trans=virtio,ro,cache=loose,msize=512000 host usr
mount -t tmpfs tmpfs usr/lib/systemd/system-generators
# Listing all units of the host through 9p takes longer than systemctl waits, so only Patroni's are kept.
mkdir /units
cp usr/lib/systemd/system/patroni* /units/
mount -t tmpfs tmpfs usr/lib/systemd/system
cp /units/* usr/lib/systemd/system/
ln -s usr/bin usr/lib64 .
mkdir lib
ln -s /usr/lib/x86_64-linux-gnu /usr/lib/systemd lib/
cp -r /lib/modules lib/
cp /bin/busybox /watchdog-guest.py /demo.py test/
cp /config.yml etc/patroni/
for tool in modprobe rmmod; do ln -s /test/busybox sbin/$tool; done
printf 'root:x:0:0::/:/bin/sh\npostgres:x:99:99::/:/bin/sh\n' >etc/passwd
printf 'root:x:0:\npostgres:x:99:\n' >etc/group
echo 0123456789abcdef0123456789abcdef >etc/machine-id
printf '%s\n' [Unit] DefaultDependencies=no FailureAction=reboot-immediate \
	[Service] StandardOutput=file:/dev/ttyS0 Environment=PATH=/sbin:/usr/bin \
	'ExecStart=/usr/bin/python3 /test/watchdog-guest.py' >etc/systemd/system/test.service
exec switch_root /new /lib/systemd/systemd --unit=test.service --default-standard-output=null
END
chmod +x initrd/init
(cd initrd && find . | ../busybox cpio -o -H newc >../initrd.cpio)
exec qemu-system-x86_64 -accel tcg -cpu qemu64,+rdrand -m 512 -display none -nic none -serial stdio -no-reboot \
	-device i6300esb -device ipmi-bmc-sim,id=bmc -device isa-ipmi-kcs,bmc=bmc \
	-virtfs local,path=/usr,mount_tag=host,security_model=none,readonly=on,multidevs=remap \
	-kernel boot/vmlinuz-* -initrd initrd.cpio -append 'console=ttyS0 panic=-1 quiet'
