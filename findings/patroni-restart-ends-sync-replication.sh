#!/usr/bin/env bash
# A restart of Patroni on the primary silently ends synchronous replication, while the /sync key still names the standby.
#
# The test uses Patroni 3.0.2-1, PostgreSQL 15 and etcd 3.4 (Debian 12), with synchronous_mode: true. Patroni is
# restarted on the primary while the cluster is paused, as in an upgrade, so PostgreSQL keeps running. The state is
# read again five loops after the cluster is resumed:
#
#   before the restart   synchronous_standby_names=pg2   pg2 is sync    /sync names pg2
#   after the restart    synchronous_standby_names=      pg2 is async   /sync names pg2
#
# At start-up Patroni writes postgresql.conf without synchronous_standby_names. It then finds that /sync already names the
# standby that it would pick, and changes nothing. Commits no longer wait, but a failover still treats pg2 as synchronous.
# Removing the standby from /sync makes Patroni set the parameter again:
#
#   after emptying /sync synchronous_standby_names=pg2   pg2 is sync    /sync names pg2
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
		bootstrap: {dcs: {ttl: 60, loop_wait: 2, retry_timeout: 10, synchronous_mode: true}, initdb: [no-sync]}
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
query() { "$bin/psql" -h 127.0.0.1 -p 5431 -U postgres -Atc "$1"; }
key() { etcdctl get "/service/shop/$1" --print-value-only; }
await() {
	for _ in $(seq 240); do
		if eval "$1" >/dev/null 2>&1; then return; fi
		sleep 1
	done
	echo "timed out: $1" >&2
	exit 1
}
failed=0
# The arguments are a label for the current step, and the expected state.
expect() {
	local state
	state="names=$(query 'show synchronous_standby_names') standby=$(query 'select sync_state from pg_stat_replication') key=$(key sync | grep -o pg2)"
	printf '%-22s %s\n' "$1" "$state"
	[ "$state" = "$2" ] || failed=1
}

etcd --data-dir etcd --advertise-client-urls http://127.0.0.1:2379 >etcd.log 2>&1 &
python3 -S -s root/usr/bin/patroni pg1.yml >pg1.log 2>&1 &
primary=$!
await 'key leader | grep pg1'
python3 -S -s root/usr/bin/patroni pg2.yml >pg2.log 2>&1 &
await 'key sync | grep pg2'
expect 'before the restart' 'names=pg2 standby=sync key=pg2'

python3 -S -s root/usr/bin/patronictl -c pg1.yml pause --wait >/dev/null
kill "$primary"
wait "$primary" || true
python3 -S -s root/usr/bin/patroni pg1.yml >restarted.log 2>&1 &
await 'grep "leader with the lock" restarted.log'
python3 -S -s root/usr/bin/patronictl -c pg1.yml resume --wait >/dev/null
await '[ "$(grep -c "INFO: no action" restarted.log)" -ge 5 ]'
expect 'after the restart' 'names= standby=async key=pg2'

etcdctl put /service/shop/sync '{"leader":"pg1","sync_standby":null}' >/dev/null
await 'key sync | grep pg2'
expect 'after emptying /sync' 'names=pg2 standby=sync key=pg2'
[ $failed = 0 ] || { echo "this has changed" >&2 && exit 1; }
