#!/usr/bin/env bash
# A healthy Patroni replica often renews its etcd lease only in every second loop. The primary renews in every loop.
#
# The test uses Patroni 3.0.2-1, PostgreSQL 15 and etcd 3.4 (Debian 12), with loop_wait: 4. It reads the remaining time of
# both leases for a minute, and prints the longest time without a renewal, rounded to loops:
#
#   pg1 (primary): 1
#   pg2 (replica): 2
#
# A replica renews only if loop_wait has passed since its last renewal ended, and the next loop usually starts just
# before that. A monitor that expects one renewal per loop therefore reports healthy replicas as late.
#
# Run it on Debian 12 as root. It installs nothing: packages are unpacked in a temporary directory. It uses loopback only,
# in a network namespace of its own.
set -euo pipefail
if [ "${1:-}" != inside ]; then
	t=$(mktemp -d)
	trap 'rm -rf "$t"' EXIT
	mkdir -p "$t/debs/partial" "$t/root"
	apt-get install -qq -y --download-only --reinstall --no-install-recommends -o Debug::NoLocking=1 -o APT::Sandbox::User=root \
		-o Dir::Cache::archives="$t/debs" patroni=3.0.2-1 python3-etcd=0.4.5-4 postgresql-15 postgresql-client-15 libpq5 \
		etcd-server etcd-client python3-psycopg2 python3-click python3-dateutil python3-pkg-resources python3-prettytable \
		python3-psutil python3-urllib3 python3-yaml python3-cdiff python3-dnspython python3-six python3-wcwidth >/dev/null
	for deb in "$t"/debs/*.deb; do
		case $deb in */libc6_* | */base-files_*) ;; *) dpkg -x "$deb" "$t/root" ;; esac
	done
	cp "$0" "$t/finding.sh"
	chown -R nobody "$t"
	# The PID namespace ends every process when the script exits.
	unshare --net --pid --fork --kill-child --mount-proc sh -c \
		'ip link set lo up && exec setpriv --reuid nobody --regid nogroup --clear-groups bash "$1/finding.sh" inside "$1"' sh "$t"
	exit
fi

cd "$2"
bin=$PWD/root/usr/lib/postgresql/15/bin
export HOME=$PWD PATH=$PWD/root/usr/bin:/usr/bin:/bin PYTHONPATH=$PWD/root/usr/lib/python3/dist-packages ETCDCTL_API=3 LC_ALL=C.UTF-8
export LD_LIBRARY_PATH=$PWD/root/usr/lib/x86_64-linux-gnu
for i in 1 2; do
	cat >"pg$i.yml" <<-END
		scope: shop
		name: pg$i
		restapi: {listen: "127.0.0.1:800$i", connect_address: "127.0.0.1:800$i"}
		etcd3: {hosts: "127.0.0.1:2379"}
		watchdog: {mode: "off"}
		bootstrap: {dcs: {ttl: 60, loop_wait: 4, retry_timeout: 10}, initdb: [no-sync]}
		postgresql:
		  listen: 127.0.0.1:543$i
		  connect_address: 127.0.0.1:543$i
		  data_dir: $PWD/data$i
		  pgpass: $PWD/pgpass$i
		  bin_dir: $bin
		  parameters: {unix_socket_directories: $PWD}
		  pg_hba: [host all all 127.0.0.1/32 trust, host replication all 127.0.0.1/32 trust]
		  authentication: {superuser: {username: postgres}, replication: {username: replicator, password: secret}}
	END
done
key() { etcdctl get "/service/shop/$1" --print-value-only; }
await() {
	for _ in $(seq 240); do
		if eval "$1" >/dev/null 2>&1; then return; fi
		sleep 1
	done
	echo "timed out: $1" >&2
	exit 1
}
# longest_gap prints the longest time in which a member has not renewed its lease, in loops.
longest_gap() {
	local lease lowest
	lease=$(etcdctl get "/service/shop/members/$1" -w fields | sed -n 's/^"Lease" : //p')
	lowest=$(for _ in $(seq 120); do
		etcdctl lease timetolive "$(printf %x "$lease")" -w fields | sed -n 's/^"TTL" : //p'
		sleep 0.5
	done | sort -n | sed -n 1p)
	echo $(((60 - lowest + 1) / 4))
}

etcd --data-dir etcd --advertise-client-urls http://127.0.0.1:2379 >etcd.log 2>&1 &
python3 -S -s root/usr/bin/patroni pg1.yml >pg1.log 2>&1 &
await 'key leader | grep pg1'
python3 -S -s root/usr/bin/patroni pg2.yml >pg2.log 2>&1 &
await '[ "$(grep -c "INFO: no action" pg2.log)" -ge 3 ]'
longest_gap pg1 >primary &
replica=$(longest_gap pg2)
wait $!
printf 'pg1 (primary): %s\npg2 (replica): %s\n' "$(cat primary)" "$replica"
[ "$(cat primary) $replica" = "1 2" ] || { echo "this has changed" >&2 && exit 1; }
