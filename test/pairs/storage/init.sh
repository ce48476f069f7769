#!/busybox sh
# This is the init process of a guest. The kernel command line sets the variables name, address and n.
set -eu
for module in /*.ko; do /busybox insmod "$module"; done
/busybox mount -t devtmpfs dev /dev
/busybox mount -r -t ext4 /dev/vda /disk
/busybox mount -t overlay -o lowerdir=/disk,upperdir=/files,workdir=/work root /root
# The new root is moved to /, because kernel helpers such as DRBD's use the root of this process.
/busybox mount --move /dev /root/dev
cd /root
/busybox mount --move . /
exec /busybox chroot . /bin/busybox sh -euc '
	export PATH=/usr/sbin:/usr/bin
	mount -t proc proc /proc
	mount -t sysfs sys /sys
	mount -t tmpfs run /run
	mkdir -p /mnt /run/lock /var/lib/witness-agent
	mount -o sync /dev/vdc /var/lib/witness-agent
	hostname "$name"
	ip link set lo up
	ip address add "$address/24" dev eth0
	ip address add "10.0.9.$n/16" dev eth0
	ip address add 169.254.0.2/24 dev eth1
	ip link set eth0 up
	ip link set eth1 up
	. /etc/rc
	nc -ll -p 23 -e /bin/dash &
	while :; do wait; sleep 60; done
'
