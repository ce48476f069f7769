#!/usr/bin/env bash
# MariaDB rolls back acknowledged commits after a power loss, even with settings that are widely considered durable.
#
# The test uses MariaDB 10.11.14 (Debian 12) and 11.8.9 (Debian 13), with sync_binlog=1 and init_rpl_role=SLAVE. The
# latter allows a former primary of semi-synchronous replication to rejoin. Rows 1, 2 and 3 are committed and
# acknowledged, and then the server loses power:
#
#   innodb_flush_log_at_trx_commit    rows afterwards
#   1, the default                    1,2
#   3                                 1,2,3
#
# With the value 1, InnoDB syncs only the prepare phase, and relies on the binary log to finish the commit. This kind
# of recovery instead truncates the transactions that are only prepared from the binary log. The row is lost if no
# replica has it, for example when the primary was running without replicas.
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

# Prints the rows that survive a crash. The argument is the value of innodb_flush_log_at_trx_commit.
rows() {
	start --init-rpl-role=SLAVE --innodb-flush-log-at-trx-commit="$1"
	sql "CREATE DATABASE d$1; USE d$1; CREATE TABLE t (n INT); INSERT INTO t VALUES (1); INSERT INTO t VALUES (2); INSERT INTO t VALUES (3)"
	kill -9 $pid && { wait $pid || true; } 2>/dev/null
	start --init-rpl-role=SLAVE
	left=$(sql "SELECT GROUP_CONCAT(n) FROM d$1.t")
	sql SHUTDOWN && wait $pid && pid=
	echo "innodb_flush_log_at_trx_commit=$1: rows $left"
}
rows 3
[ "$left" = 1,2,3 ] || { echo "this has changed" >&2 && exit 1; }
# InnoDB also syncs once per second, and may do so just before the crash, so the test has three attempts.
for _ in 1 2 3; do
	rows 1
	[ "$left" = 1,2,3 ] || exit 0
	start && sql 'DROP DATABASE d1; SHUTDOWN' && wait $pid && pid=
done
echo "this has changed" >&2 && exit 1
