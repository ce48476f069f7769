#!/usr/bin/env bash
# HAProxy accepts `shutdown sessions server` without an error, but leaves two kinds of TCP session open.
#
# HAProxy 2.6.12 (Debian 12) gives this output:
#
#   established: 0 sessions left
#   closed by the client: 1 sessions left
#   connecting: 1 sessions left
#
# HAProxy 3.0.11 and 3.2.26 end the connecting session, but also leave the one that the client has closed.
#
# Both kinds are common in a failover. PgBouncer does not notice that a waiting client has gone, and a crashed
# host does not respond to new connections. A script that waits for `scur` to reach 0 therefore waits until the
# server closes the connection, or until all connection attempts have timed out.
#
# It needs Debian 12, python3 and a network namespace. HAPROXY may name another build.
set -euo pipefail
t=$(mktemp -d)
trap 'rm -rf "$t"' EXIT
cd "$t"
if [ -z "${HAPROXY:-}" ]; then
	apt-get -qq -o APT::Sandbox::User=root download 'haproxy=2.6.12-*' liblua5.3-0 libopentracing-c-wrapper0 libopentracing1
	for package in *.deb; do dpkg -x "$package" root; done
	LD_LIBRARY_PATH=$(echo "$t"/root/usr/lib/*-linux-gnu)
	export LD_LIBRARY_PATH HAPROXY=$t/root/usr/sbin/haproxy
fi
cat >haproxy.cfg <<'END'
global
  maxconn 50
  stats socket ipv4@127.0.0.1:9999 level admin
defaults
  timeout connect 5s
  timeout client 1m
  timeout server 1m
listen up
  bind 127.0.0.1:5000
  server db 127.0.0.1:5432
listen crashed
  bind 127.0.0.1:5001
  server db 192.0.2.2:5432
END
cat >check.py <<'END'
import os, socket, subprocess, time

def runtime(command):
    with socket.create_connection(("127.0.0.1", 9999)) as api:
        api.sendall(command.encode() + b"\n")
        return api.makefile().read().strip()

def sessions(backend):
    return int(runtime(f"show stat {backend} 4 -1").splitlines()[1].split(",")[4])

def check(name, backend, port, closes, expected):
    client = socket.create_connection(("127.0.0.1", port))
    client.sendall(b"hello")
    if closes:
        client.close()
    time.sleep(0.5)
    assert sessions(backend) == 1
    assert runtime(f"shutdown sessions server {backend}/db") == ""
    time.sleep(1)
    print(f"{name}: {sessions(backend)} sessions left")
    assert sessions(backend) == expected, "this has changed"

server = socket.create_server(("127.0.0.1", 5432))
haproxy = subprocess.Popen([os.environ["HAPROXY"], "-db", "-f", "haproxy.cfg"])
try:
    time.sleep(2)
    print("HAProxy", runtime("show version"))
    check("established", "up", 5000, False, 0)
    check("closed by the client", "up", 5000, True, 1)
    check("connecting", "crashed", 5001, False, 1)
finally:
    haproxy.kill()
END
unshare --map-root-user --net sh -ec '
ip link set lo up
ip link add near up type veth peer name far
ip link set far up
ip address add 192.0.2.1/24 dev near
ip neighbour add 192.0.2.2 lladdr 02:00:00:00:00:02 dev near
python3 check.py'
