#!/usr/bin/env bash
# pg_stat_replication briefly lists a diverged standby as "streaming", although it can never follow the primary.
#
# The test uses PostgreSQL 15.18 (Debian 12). A standby is promoted, and the former primary commits one more row. The
# former primary is then started as a standby, without pg_rewind. At each retry, it requests the old timeline from the
# start of the current WAL segment. The new primary accepts that, and sends WAL up to the branch point. Meanwhile the
# standby reports its own position as flushed. With a branch point of 0/3015FB0, the row was:
#
#   state      sent_lsn   flush_lsn
#   streaming  0/3015FB0  0/30160A8
#
# A failover tool that reads only state and flush_lsn concludes that the standby has joined the new timeline. The test
# shortens wal_retrieve_retry_interval, so that the row appears more often.
#
# Run it on Debian 12 as root. Packages are unpacked in a temporary directory, and the servers use only Unix sockets.
set -euo pipefail
if [ "${1:-}" != inside ]; then
	t=$(mktemp -d) version=15.18-0+deb12u1
	trap 'rm -rf "$t"' EXIT
	mkdir -p "$t/debs/partial" "$t/root"
	apt-get install -qq -y --download-only --reinstall --allow-downgrades --no-install-recommends -o Debug::NoLocking=1 \
		-o APT::Sandbox::User=root -o Dir::Cache::archives="$t/debs" \
		"postgresql-15=$version" "postgresql-client-15=$version" "libpq5=$version" >/dev/null
	for deb in "$t"/debs/*.deb; do
		case $deb in */libc6_* | */base-files_*) ;; *) dpkg -x "$deb" "$t/root" ;; esac
	done
	cp "$0" "$t/finding.sh"
	chown -R nobody "$t"
	# The PID namespace ends every process when the script exits.
	unshare --net --pid --fork --kill-child --mount-proc \
		setpriv --reuid nobody --regid nogroup --clear-groups bash "$t/finding.sh" inside "$t"
	exit
fi

cd "$2"
export HOME=$PWD PGHOST=$PWD PGDATABASE=postgres PATH=$PWD/root/usr/lib/postgresql/15/bin:/usr/bin:/bin LC_ALL=C.UTF-8
export LD_LIBRARY_PATH=$PWD/root/usr/lib/x86_64-linux-gnu
start() { pg_ctl -s -D "$1" -l "$1.log" -o "-p $2 -k $PWD" start; }

postgres --version
initdb -N -A trust old >/dev/null
printf '%s\n' "listen_addresses = ''" 'wal_retrieve_retry_interval = 50ms' 'wal_keep_size = 128MB' \
	'dynamic_shared_memory_type = mmap' >>old/postgresql.conf
start old 5431
pg_basebackup -N -R -c fast -p 5431 -D new
start new 5432
psql -q -p 5431 -c 'CREATE TABLE t (n int)'
for _ in $(seq 60); do
	if psql -p 5432 -c 'TABLE t' >/dev/null 2>&1; then break; fi
	sleep 1
done
pg_ctl -s -D new promote
psql -q -p 5431 -c 'INSERT INTO t VALUES (1)'
pg_ctl -s -D old stop
touch old/standby.signal
echo "primary_conninfo = 'host=$PWD port=5432'" >old/postgresql.auto.conf
start old 5431

query="SELECT state, sent_lsn, flush_lsn FROM pg_stat_replication WHERE state = 'streaming' AND flush_lsn > sent_lsn;"
for _ in $(seq 20000); do echo "$query"; done | psql -qAt -p 5432 | sort | uniq -c | tee rows
pg_ctl -s -D old stop
pg_ctl -s -D new stop
if ! grep -m 1 'forked off' old.log || [ ! -s rows ]; then
	echo "this has changed" >&2
	exit 1
fi
