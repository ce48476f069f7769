#!/usr/bin/env bash
# Killing one session makes MariaDB acknowledge the commits of other sessions, although no replica has confirmed them.
#
# The test uses MariaDB 10.11.14 (Debian 12) and 11.8.9 (Debian 13), with semi-synchronous replication, AFTER_SYNC, a
# timeout of one hour, and no replica. Six clients commit and wait. Each session that is shown as "Waiting for
# semi-sync ACK from slave" is killed with KILL CONNECTION, and its client loses the connection. The other clients
# receive OK without a warning, and Rpl_semi_sync_master_status stays ON.
#
# The leader of a group commit waits on behalf of the whole group. Failover tools usually kill the sessions of an
# isolated primary before they set read_only. The primary then acknowledges writes that its successor will never have.
#
# Run this script with mariadb-server and mariadb-client of Debian 12 or 13 installed. It uses a temporary directory
# and no network.
set -euo pipefail
export PATH=$PATH:/usr/sbin
t=$(mktemp -d) pid=
trap '[ -z "$pid" ] || kill -9 $pid; wait 2>/dev/null; rm -rf "$t"' EXIT
sql() { mariadb --no-defaults -S "$t/s" -u root -NBe "$1"; }
soon() { for _ in $(seq 600); do "$@" >/dev/null 2>&1 && return; sleep 0.1; done; echo "never: $*" >&2; exit 1; }
start() {
	mariadbd --no-defaults --user="$(id -un)" --datadir="$t/data" --socket="$t/s" --skip-networking --log-bin=bin --sync-binlog=1 "$@" 2>>"$t/log" &
	pid=$!
	soon sql 'DO 1'
}
mariadb-install-db --no-defaults --user="$(id -un)" --datadir="$t/data" --auth-root-authentication-method=normal >/dev/null

start
sql 'CREATE DATABASE d; CREATE TABLE d.t (n INT)'
sql 'SET GLOBAL rpl_semi_sync_master_timeout = 3600000, GLOBAL rpl_semi_sync_master_wait_point = AFTER_SYNC, GLOBAL rpl_semi_sync_master_enabled = ON'
sessions() { sql "SELECT ID FROM information_schema.PROCESSLIST WHERE INFO LIKE 'INSERT%' AND STATE RLIKE '$1'"; }
commit() { [ "$(sessions 'Commit|ACK' | wc -l)" = "$1" ]; }
for n in 1 2 3 4 5 6; do
	{ sql "INSERT INTO d.t VALUES ($n)" 2>/dev/null && echo "row $n: OK" || echo "row $n: connection lost"; } >>"$t/told" &
	soon commit $n
done
killed=0
for _ in $(seq 100); do
	[ "$(wc -l <"$t/told")" -lt 6 ] || break
	for id in $(sessions ACK); do sql "KILL CONNECTION $id" && killed=$((killed + 1)); done
	sleep 0.3
done
sort "$t/told"
echo "$killed sessions were killed"
sql "SHOW STATUS WHERE Variable_name IN ('Rpl_semi_sync_master_status', 'Rpl_semi_sync_master_clients')"
grep -q OK "$t/told" || { echo "this has changed" >&2 && exit 1; }
