#!/usr/bin/env bash
# With its default settings, go-redis misses a failover if the Sentinel that it has selected is lost
# together with the primary, as happens when a site fails.
#
# The test uses go-redis 9.24.1 and Redis 7.0.15 (Debian 12). The client knows three Sentinels. The network
# then drops all packets to the primary and to the selected Sentinel, and the other two Sentinels promote the
# replica. In the 60 seconds after that promotion, the results are:
#
#   settings                                                         result
#   the defaults                                                     every command fails with a timeout
#   a Dialer with a timeout of 1 s, DialerRetries 1, ReadTimeout     the client writes to the new primary
#   1 s and DialTimeout 15 s
#
# The client queries the selected Sentinel while it opens a connection to the primary. It tries the other
# Sentinels only if that query fails before DialTimeout ends. By default, the query itself waits that long.
#
# The script needs Go, apt-get and nft. It runs the servers in a network namespace.
set -euo pipefail
if [ -z "${INSIDE:-}" ]; then
	t=$(mktemp -d)
	trap 'rm -rf "$t"' EXIT
	script=$(realpath "$0")
	cd "$t"
	apt-get download -qq 'redis-tools=5:7.0.15*' libjemalloc2 liblzf1 libatomic1 2>/dev/null
	for package in *.deb; do dpkg -x "$package" root; done
	cat >main.go <<'GO'
package main

import (
	"context"
	"log"
	"net"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
)

func main() {
	options := &redis.FailoverOptions{
		MasterName:    "pair",
		SentinelAddrs: []string{"127.0.0.1:27001", "127.0.0.1:27002", "127.0.0.1:27003"},
	}
	if os.Args[1] == "timeouts" {
		options.Dialer = (&net.Dialer{Timeout: time.Second}).DialContext
		options.DialerRetries = 1
		options.ReadTimeout = time.Second
		options.DialTimeout = 15 * time.Second
	}
	client := redis.NewFailoverClient(options)
	for range time.Tick(100 * time.Millisecond) {
		if err := client.Incr(context.Background(), "writes").Err(); err != nil {
			log.Print(err)
		}
	}
}
GO
	go mod init client 2>/dev/null
	go get github.com/redis/go-redis/v9@v9.24.1 2>/dev/null
	CGO_ENABLED=0 go build -o client .
	INSIDE=1 unshare --map-root-user --net bash "$script" defaults "does not follow"
	INSIDE=1 unshare --map-root-user --net bash "$script" timeouts "follows"
	exit
fi

libraries=$(echo "$PWD"/root/usr/lib/*-linux-*)
export LD_LIBRARY_PATH=$libraries PATH=$PWD/root/usr/bin:$PATH
ln -sf redis-check-rdb root/usr/bin/redis-server # Debian ships one program under several names.
ip link set lo up
mkdir "$1" && cd "$1"
pids=()
trap 'kill -9 "${pids[@]}"; wait 2>/dev/null' EXIT
start() { "$@" >>log 2>&1 & pids+=($!); }
within() { for _ in $(seq $(($1 * 5))); do "${@:2}" >/dev/null 2>&1 && return; sleep 0.2; done; return 1; }
replies() { redis-cli -p "$1" "${@:3}" | grep "$2"; }
has_new_writes() { [ "$(redis-cli -p 7002 get writes)" -gt "$1" ]; }

start redis-server --port 7001 --save "" --repl-diskless-sync-delay 0
start redis-server --port 7002 --save "" --replicaof 127.0.0.1 7001
within 30 replies 7002 master_link_status:up info replication
for port in 27001 27002 27003; do
	printf 'port %s\nsentinel monitor pair 127.0.0.1 7001 2\n' $port >$port.conf
	printf 'sentinel down-after-milliseconds pair 2000\nsentinel failover-timeout pair 5000\n' >>$port.conf
	start redis-server $port.conf --sentinel
done
for port in 27001 27002 27003; do within 30 replies $port slaves=1,sentinels=3 info sentinel; done
start ../client "$1"
within 30 has_new_writes 0
selected=$(sed -n 's/.*selected addr=127.0.0.1:\([0-9]*\).*/\1/p' log | tail -n 1)
nft "table ip site { chain in { type filter hook input priority 0; tcp dport { 7001, $selected } drop; }; }"
within 60 replies 7002 role:master info replication

result="does not follow"
if within 60 has_new_writes "$(redis-cli -p 7002 get writes)"; then result=follows; fi
echo "$1: the client $result the failover."
grep -E '^[0-9]{4}/' log | tail -n 1 || true # This is the last error of the client.
[ "$result" = "$2" ] || { echo "this has changed" >&2 && exit 1; }
