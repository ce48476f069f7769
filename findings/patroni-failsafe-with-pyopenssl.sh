#!/usr/bin/env bash
# If pyOpenSSL is installed, failsafe_mode does not keep a primary running when an etcd with TLS stops responding.
#
# The test uses Patroni 3.0.2-1, python3-etcd 0.4.5-4, python3-openssl 23.0.0-1, PostgreSQL 15
# and three nodes of etcd 3.4 (Debian 12), with
# failsafe_mode: true. All packets to and from etcd's client port are dropped. Within three loops, the primary has done this:
#
#   with pyOpenSSL      demotes itself
#   without pyOpenSSL   keeps running
#
# python-etcd makes urllib3 use pyOpenSSL whenever it can be imported. Patroni then fails to interrupt its watch, and keeps treating
# its cached keys as current. In its second loop it tries to update the leader key, cannot load the list of etcd members, and does not
# recognize that error as a DCS outage: "failed to update leader lock".
#
# Run it on Debian 12 as root. It installs nothing: packages are unpacked in a temporary directory. It uses loopback only,
# in a network namespace of its own. It needs nft and openssl.
set -euo pipefail
if [ "${1:-}" != inside ]; then
	t=$(mktemp -d)
	trap 'rm -rf "$t"' EXIT
	mkdir -p "$t/debs/partial" "$t/root"
	apt-get install -qq -y --download-only --reinstall --no-install-recommends -o Debug::NoLocking=1 -o APT::Sandbox::User=root \
		-o Dir::Cache::archives="$t/debs" patroni=3.0.2-1 python3-etcd=0.4.5-4 postgresql-15 postgresql-client-15 libpq5 \
		etcd-server etcd-client python3-psycopg2 python3-click python3-dateutil python3-pkg-resources python3-prettytable \
		python3-psutil python3-urllib3 python3-yaml python3-cdiff python3-dnspython python3-six python3-wcwidth \
		python3-openssl=23.0.0-1 python3-cryptography python3-cffi-backend python3-idna >/dev/null
	for deb in "$t"/debs/*.deb; do
		case $deb in */libc6_* | */base-files_*) ;; *) dpkg -x "$deb" "$t/root" ;; esac
	done
	cp "$0" "$t/finding.sh"
	chown -R nobody "$t"
	# The PID namespace ends every process when the script exits.
	unshare --net --pid --fork --kill-child --mount-proc sh -c \
		'ip link set lo up && exec setpriv --reuid nobody --regid nogroup --clear-groups \
			--inh-caps +net_admin --ambient-caps +net_admin bash "$1/finding.sh" inside "$1"' sh "$t"
	exit
fi

cd "$2"
bin=$PWD/root/usr/lib/postgresql/15/bin
export HOME=$PWD PATH=$PWD/root/usr/bin:/usr/bin:/bin PYTHONPATH=$PWD/root/usr/lib/python3/dist-packages ETCDCTL_API=3 LC_ALL=C.UTF-8
export LD_LIBRARY_PATH=$PWD/root/usr/lib/x86_64-linux-gnu
openssl req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out cert.pem -subj /CN=etcd \
	-addext subjectAltName=IP:127.0.0.1,IP:127.0.0.2,IP:127.0.0.3 2>/dev/null
await() {
	for _ in $(seq 240); do
		if eval "$1" >/dev/null 2>&1; then return; fi
		sleep 1
	done
	echo "timed out: $1" >&2
	exit 1
}
# The arguments are the number of the case, its name, and the expected result.
check() {
	local log=pg$1.log result="keeps running"
	cat >"pg$1.yml" <<-END
		scope: shop
		name: pg$1
		restapi: {listen: "127.0.0.1:800$1", connect_address: "127.0.0.1:800$1"}
		etcd3: {hosts: "127.0.0.1:237$1,127.0.0.2:237$1,127.0.0.3:237$1", protocol: https, cacert: cert.pem}
		watchdog: {mode: "off"}
		bootstrap: {dcs: {ttl: 20, loop_wait: 5, retry_timeout: 5, failsafe_mode: true}, initdb: [no-sync]}
		postgresql:
		  listen: 127.0.0.1:543$1
		  connect_address: 127.0.0.1:543$1
		  data_dir: $PWD/data$1
		  pgpass: $PWD/pgpass$1
		  bin_dir: $bin
		  parameters: {unix_socket_directories: $PWD}
		  pg_hba: [host all all 127.0.0.1/32 trust, host replication all 127.0.0.1/32 trust]
		  authentication: {superuser: {username: postgres}, replication: {username: replicator, password: secret}}
	END
	for i in 1 2 3; do
		etcd --cert-file cert.pem --key-file key.pem --name "e$i" --data-dir "etcd$1-$i" --listen-client-urls "https://127.0.0.$i:237$1" \
			--advertise-client-urls "https://127.0.0.$i:237$1" --listen-peer-urls "http://127.0.0.$i:238$1" \
			--initial-advertise-peer-urls "http://127.0.0.$i:238$1" \
			--initial-cluster "e1=http://127.0.0.1:238$1,e2=http://127.0.0.2:238$1,e3=http://127.0.0.3:238$1" >"etcd$1-$i.log" 2>&1 &
	done
	await "etcdctl --cacert cert.pem --endpoints https://127.0.0.1:237$1 endpoint health"
	python3 -S -s root/usr/bin/patroni "pg$1.yml" >"$log" 2>&1 &
	await "[ \$(grep -c 'leader with the lock' $log) -ge 2 ]"
	/usr/sbin/nft -f - <<-END
		table ip silence$1 {
			chain input {
				type filter hook input priority 0
				tcp dport 237$1 drop
				tcp sport 237$1 drop
			}
		}
	END
	await "grep 'Demoting self' $log || [ \$(grep -c 'failsafe mode is enabled' $log) -ge 3 ]"
	if grep -q 'Demoting self' "$log"; then result="demotes itself"; fi
	printf '%-19s %s\n' "$2" "$result"
	[ "$result" = "$3" ] || failed=1
}

failed=0
check 1 'with pyOpenSSL' 'demotes itself'
rm -r root/usr/lib/python3/dist-packages/OpenSSL
check 2 'without pyOpenSSL' 'keeps running'
[ $failed = 0 ] || { echo "this has changed" >&2 && exit 1; }
