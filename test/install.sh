#!/bin/sh
# Installs the Debian packages that the integration tests run against. The script is idempotent: it
# does not upgrade or change installed packages, and it starts no service.
#
# The argument "peers", which test/root.sh passes, omits the packages that only the fencing, image,
# onboarding, API, alert, storage and web UI tests need. QUORATE_PACKAGES lists additional packages,
# such as those for benchmarks.
set -eu

packages="
	jq iproute2 nftables procps util-linux curl
	postgresql patroni python3-psycopg2 python3-etcd
	etcd-server etcd-client
	bind9-dnsutils bind9 nsd knot knot-dnsutils ldnsutils unbound pdns-server pdns-backend-lmdb
	corosync corosync-qdevice corosync-qnetd pacemaker pacemaker-cli-utils sbd libnss3-tools libxml2-utils openssl
	redis-server redis-sentinel libfaketime strace tcc
	mariadb-server mariadb-client mariadb-backup
	frr bird2 python3-redis
	haproxy pgbouncer pgbackrest barman keepalived nscd iputils-arping resource-agents
	systemd systemd-container
	${QUORATE_PACKAGES:-}
"
# Debian 12 does not package Valkey.
grep -q '^12\.' /etc/debian_version || packages="$packages valkey-server valkey-sentinel"
vip_manager=vip-manager2
! grep -q '^12\.' /etc/debian_version || vip_manager=vip-manager
packages="$packages $vip_manager"
[ "${1:-all}" = peers ] || packages="$packages
	fence-agents python3-requests python3-pexpect python3-pycurl
	snmpd snmp openipmi ipmitool
	qemu-utils qemu-block-extra cloud-image-utils
	rsyslog rsyslog-gnutls dnsmasq-base
	openssh-client openssh-server
	libvirt-daemon libvirt-daemon-driver-qemu libvirt-clients dbus-daemon polkitd
	qemu-system-x86 qemu-system-arm ovmf qemu-efi-aarch64 dosfstools mtools e2fsprogs zstd genisoimage
	ansible-core debootstrap podman crun python3-urllib3
	prometheus prometheus-alertmanager jsonnet python3-aiosmtpd
	chromium firefox-esr fonts-dejavu-core
	ctdb ethtool python3-samba samba samba-vfs-modules smbclient rsync lsof socat galera-4 galera-arbitrator-4
	ceph-mon ceph-mgr ceph-osd ceph-mds ceph-fuse ceph-common python3-rbd python3-cephfs
	glusterfs-server glusterfs-client attr
"
[ "${1:-all}" = peers ] || "$(dirname "$0")/require-node.sh"

# The vip-manager of Debian 12 supports only the etcd v2 API. The package of Debian 13 is unpacked alongside it, with
# package lists of its own, so that this machine's apt sources do not change.
vip_manager2=/usr/local/lib/quorate-test/vip-manager2
unpack_vip_manager2() (
	work=$(mktemp -d)
	trap 'rm -rf "$work"' EXIT
	cd "$work"
	mkdir -p lists/partial cache "$vip_manager2"
	# shellcheck disable=SC2016 # apt expands the field.
	mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' 'Release: bookworm' |
		grep '/debian/$' | head -n 1)
	echo "deb $mirror trixie main" >sources.list
	set -- -qq -o Dir::Etc::sourcelist="$work/sources.list" -o Dir::Etc::sourceparts=- \
		-o Dir::State::lists="$work/lists" -o Dir::Cache="$work/cache" -o APT::Sandbox::User=root
	apt-get "$@" update
	apt-get "$@" download vip-manager2
	dpkg -x vip-manager2_*.deb "$vip_manager2"
)
if [ "${1:-all}" != peers ] && [ "$(id -u)" -eq 0 ] && [ $vip_manager = vip-manager ]; then
	[ -x "$vip_manager2/usr/bin/vip-manager" ] || unpack_vip_manager2
fi

missing=""
for p in $packages; do
	status=$(dpkg-query -W -f '${Status}' "$p" 2>/dev/null || true)
	[ "$status" = "install ok installed" ] || missing="$missing $p"
done
if [ -z "$missing" ]; then
	exit 0
fi
if [ "$(id -u)" -ne 0 ]; then
	echo "test/install.sh: these packages are missing:$missing; run it as root to install them" >&2
	exit 1
fi

# A temporary policy-rc.d prevents the packages from starting their services. If the machine already
# has a policy, that policy is kept, even if it allows services to start.
policy=/usr/sbin/policy-rc.d
created_policy=""
running_before=$(mktemp)
running_after=$(mktemp)
clean_up() {
	rm -f "$running_before" "$running_after"
	if [ -n "$created_policy" ]; then rm -f "$policy"; fi
}
trap clean_up EXIT
trap 'exit 1' HUP INT TERM

if [ ! -e "$policy" ]; then
	created_policy=yes
	printf '#!/bin/sh\nexit 101\n' >"$policy"
	chmod 755 "$policy"
fi

# list_server_pids prints the process ID of each running server that belongs to these packages.
list_server_pids() {
	for name in etcd postgres patroni named nsd knotd gdnsd unbound pdns_server snmpd snmptrapd ipmi_sim \
		ipmievd corosync corosync-qdevic corosync-qnetd pacemakerd rsyslogd haproxy prometheus prometheus-aler \
		smbd nmbd ctdbd glusterd garbd; do
		pgrep -x "$name" || true
	done | sort
}
list_server_pids >"$running_before"

export DEBIAN_FRONTEND=noninteractive
# shellcheck disable=SC2086 # The list is meant to be split.
install() { apt-get install -y -qq --no-install-recommends --no-upgrade $missing; }
if ! install; then
	apt-get update -qq
	install
fi

# Under systemd, the packages enable their units. The tests start their own processes, so the units
# that this installation has enabled are disabled again.
if [ -d /run/systemd/system ]; then
	for unit in etcd patroni postgresql nsd knot gdnsd unbound pdns snmpd openipmi ipmitool \
		ipmievd corosync corosync-qdevice corosync-qnetd pacemaker rsyslog haproxy; do
		case " $missing " in
		*" $unit"*) systemctl disable --now "$unit" >/dev/null 2>&1 || true ;;
		esac
	done
	for unit in vip-manager pgbouncer keepalived nscd mariadb redis-server redis-sentinel \
		valkey-server valkey-sentinel prometheus prometheus-alertmanager; do
		case " $missing " in
		*" $unit "*) systemctl disable --now "$unit" >/dev/null 2>&1 || true ;;
		esac
	done
	case " $missing " in
	*" vip-manager2 "*) systemctl disable --now vip-manager >/dev/null 2>&1 || true ;;
	esac
	for pair in samba:smbd samba:nmbd ctdb:ctdb glusterfs-server:glusterd galera-arbitrator-4:garb \
		samba:samba-ad-dc podman:podman.socket podman:podman.service podman:podman-auto-update.timer \
		ceph-common:ceph.target ceph-common:rbdmap ceph-mon:ceph-crash; do
		case " $missing " in
		*" ${pair%:*} "*) systemctl disable --now "${pair#*:}" >/dev/null 2>&1 || true ;;
		esac
	done
	case " $missing " in
	*" bind9 "*) systemctl disable --now named >/dev/null 2>&1 || true ;;
	esac
fi

list_server_pids >"$running_after"
started=$(comm -13 "$running_before" "$running_after")
if [ -n "$started" ]; then
	echo "test/install.sh: the installation started servers; stopping these pids: $started" >&2
	kill $started 2>/dev/null || true
fi
