#!/usr/bin/env bash
# After a full disk, Redis and Valkey report that all is well, but their append-only file is corrupt.
#
# The test uses Redis 7.0.15 (Debian 12), and Redis 8.0.6 and Valkey 9.1.2 (Debian sid), with
# `appendonly yes`. The disk fills up during a write, and space is freed a moment later. The server logs
# "AOF write error looks solved" and accepts writes again. After a clean shutdown, the results are:
#
#   before the disk was full     after it had space again    next start
#   nothing                      nothing                     works
#   a rewrite of the file        nothing                     "Bad file format reading the append only file"
#   a rewrite of the file        BGREWRITEAOF                works
#
# The file has a gap of zeros where the partial write was removed. The server rewrites its file automatically
# as it grows and after a full synchronization, so the second row is the usual case.
#
# Run it with redis-server installed, or with SERVER=valkey. It needs a mount namespace, and no network.
set -euo pipefail
[ -n "${INSIDE:-}" ] || INSIDE=1 exec unshare --map-root-user --mount bash "$0"
server=${SERVER:-redis}
t=$(mktemp -d) pid=
trap '[ -z "$pid" ] || kill -9 $pid; wait; umount "$t/data"; rm -rf "$t"' EXIT
mkdir "$t/data"
mount -t tmpfs -o size=2m tmpfs "$t/data"
cli() { "$server-cli" -s "$t/s" "$@"; }
soon() { for _ in $(seq 600); do "$@" >/dev/null 2>&1 && return; sleep 0.1; done; echo "never: $*" >&2; exit 1; }
reports() { cli INFO persistence | grep "^$1"; }
start() {
	"$server-server" --port 0 --unixsocket "$t/s" --dir "$t/data" --appendonly yes --save "" >"$t/log" &
	pid=$!
	soon grep -Ei 'ready to accept|bad file format' "$t/log"
}
stop() { cli SHUTDOWN >/dev/null 2>&1 || true; wait $pid || true; pid=; rm "$t/log"; }
rewrite() { cli BGREWRITEAOF >/dev/null; soon reports aof_rewrite_in_progress:0; }
nothing() { :; }

# The arguments are the step before the disk is full, the step afterward, and the expected result.
check() {
	rm -rf "$t"/data/*
	start
	$1
	cli SET first 1 >/dev/null
	cat /dev/zero >"$t/data/filler" 2>/dev/null || true
	cli SET second "$(printf '%09000d' 2)" >/dev/null
	soon reports aof_last_write_status:err
	rm "$t/data/filler"
	soon reports aof_last_write_status:ok
	$2
	cli SET third 3 >/dev/null
	stop
	start
	result=works
	if grep -q 'Bad file format' "$t/log"; then result=corrupt; fi
	stop
	echo "before: $1, after: $2, next start: $result"
	[ $result = "$3" ] || { echo "this has changed" >&2 && exit 1; }
}
check nothing nothing works
check rewrite nothing corrupt
check rewrite rewrite works
