#!/usr/bin/env bash
# Boots systemd in a container that uses this machine's programs, and runs the packaged unit there.
# It checks that `witnessctl init` starts the unit, that the witness works in the sandbox and
# notifies the watchdog, that it can start witness-vmfence, and that systemd restarts a hung witness.
# It also checks that BGP with a password and the documented drop-in for anycast DNS work in the sandbox.
# The script requires root, Debian and the package systemd-container.
set -euo pipefail
cd "$(dirname "$0")/.."
deb=$(ls "${OUT:-out/release}"/quorate_*_"$(dpkg --print-architecture)".deb)
command -v systemd-nspawn >/dev/null || apt-get install -y -qq --no-install-recommends systemd-container
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/root
mkdir -p "$root"/{etc/systemd/system/multi-user.target.wants,etc/default,var/lib,proc,sys,dev,run,tmp,root,usr} \
	"$work/package"
dpkg-deb -x "$deb" "$work/package"
for name in bin sbin lib lib64; do ln -s "usr/$name" "$root/$name"; done
cp /etc/os-release /etc/nsswitch.conf /etc/ld.so.cache "$root/etc/"
: >"$root/etc/machine-id"
printf 'root:x:0:0::/root:/bin/sh\nquorate:x:990:990::/var/lib/quorate:/usr/sbin/nologin\n' >"$root/etc/passwd"
printf 'root:x:0:\nquorate:x:990:\n' >"$root/etc/group"
install -d -o 990 -g 990 "$root/etc/quorate"

units=$root/etc/systemd/system
cp "$work/package/lib/systemd/system/witnessd.service" "$units/"
cp examples/requirements/anycast.conf "$root/root/"
for unit in systemd-networkd.service systemd-resolved.service systemd-timesyncd.service systemd-logind.service \
	console-getty.service getty.target dbus.service dbus.socket; do
	ln -s /dev/null "$units/$unit"
done
cat >"$units/check.service" <<'UNIT'
[Service]
Type=oneshot
ExecStart=/root/check
TimeoutStartSec=300
UNIT
cat >"$root/root/check" <<'CHECK'
#!/bin/sh
exec >/root/result 2>&1
export HOME=/root
unit_property() { systemctl show -P "$1" witnessd; }
wait_for_property() {
	for _ in $(seq 240); do
		[ "$(unit_property "$1")" = "$2" ] && return
		sleep 0.5
	done
	echo "$1 is $(unit_property "$1"), not $2"
}
witnessctl init --name w1 --address 127.0.0.1 || echo "witnessctl init failed"
[ "$(systemctl is-enabled witnessd)" = enabled ] && echo "the service is enabled"
wait_for_property SubState running
for _ in $(seq 120); do witnessctl status | grep "^| w1 .*leader" && break; sleep 0.5; done
first=$(unit_property WatchdogTimestampMonotonic)
for _ in $(seq 120); do
	[ "$(unit_property WatchdogTimestampMonotonic)" != "$first" ] && echo "the watchdog is fed" && break
	sleep 0.5
done
# The test of this device fails, because the container has no network. It still starts witness-vmfence.
witnessctl config validate --online -f - <<'DEVICE'
devices:
  - name: vm
    driver: proxmox
    settings: {url: "https://192.0.2.1", token_id: "quorate@pve!fence", token: secret, vmid: "101", uuid: 5c1f0a52-7e0b-4c55-9a41-0d6f3b8e2a17}
DEVICE
pgrep -x witness-vmfence -P "$(unit_property MainPID)" >/dev/null && echo "witness-vmfence is running"
pgrep -x witness-bgp >/dev/null || echo "witness-bgp is not started without routers"

# The router is an address of the container, on which no program listens.
ip address add 192.0.2.179/32 dev lo
install -D -m 644 /root/anycast.conf /etc/systemd/system/witnessd.service.d/anycast.conf
systemctl daemon-reload
systemctl restart witnessd
for _ in $(seq 120); do witnessctl status | grep -q "^| w1 .*leader" && break; sleep 0.5; done
witnessctl apply -f - <<'ROUTER'
bgp: {local_as: 65100, dns_anycast: [10.100.0.53]}
routers:
  - {name: r1, addresses: [192.0.2.179], as: 65000, settings: {password: secret}}
ROUTER
# wait_for_socket prints a message once ss(8) lists a socket that contains a text.
wait_for_socket() {
	for _ in $(seq 120); do
		ss -Hantuip | grep -qF "$1" && echo "$2" && return
		sleep 0.5
	done
}
wait_for_socket md5keys:192.0.2.179/ "witness-bgp signs its connections"
wait_for_socket 10.100.0.53:53 "the witness listens on the anycast address"
ip -brief address show dev lo deprecated
sysctl net.ipv4.conf.all.arp_announce
grep CapEff "/proc/$(pgrep -x witness-bgp)/status"
systemd-analyze security witnessd --no-pager | tail -1
kill -STOP "$(unit_property MainPID)"
wait_for_property NRestarts 1 && wait_for_property SubState running && echo "the hung witness was restarted"
systemctl stop witnessd
echo "the service exited with $(unit_property Result)"
journalctl -u witnessd --no-pager -o cat >/root/log
systemctl poweroff 2>/dev/null
CHECK
chmod +x "$root/root/check"
ln -s ../check.service "$units/multi-user.target.wants/"

# The exit code is ignored, because systemd-nspawn reports an error about a directory of the host's systemd.
timeout 600 systemd-nspawn -q -D "$root" -M "quorate-$$" --register=no --keep-unit --private-network \
	--overlay="/usr:$work/package/usr:/usr" --boot </dev/null >"$work/console" 2>&1 || true
cat "$root/root/result"
for want in "the service is enabled" "| w1 " "the watchdog is fed" "witness-vmfence is running" "was restarted" \
	"not started without routers" "signs its connections" "listens on the anycast address" 2001:db8:100::53/128 \
	"arp_announce = 2" $'CapEff:\t0000000000000400' "exited with success"; do
	grep -qF "$want" "$root/root/result" || {
		tail -n 40 "$root/root/log" "$work/console"
		echo "systemd-check: missing: $want" >&2
		exit 1
	}
done
