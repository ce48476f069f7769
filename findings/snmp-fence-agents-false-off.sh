#!/usr/bin/env bash
# SNMP fence agents report "off" for outlets that they never switched, and for devices of a different type.
#
# The test uses fence-agents 4.12.1-1 and snmpd 5.9.3+dfsg-2+deb12u1 (Debian 12). The device is an APC rack PDU with
# three outlets, which are all on:
#
#   fence_apc_snmp -d 2c -n 1,2 -o off          Success: Powered OFF, 0   only outlet 1 was written; 2 and 3 are on
#   fence_apc_snmp -d 2c -n 1,2 -o status       Status: OFF, 2            outlet 2 is on
#   fence_apc_snmp -d 2c -n 9 -o off            Success: Already OFF, 0   there is no outlet 9, nothing was written
#   fence_apc_snmp -d 1 -n 9 -o off             an error, 1               the same over SNMP version 1
#   fence_emerson, fence_ibmblade, fence_intelmodular, fence_ipdu, fence_ifmib, fence_tripplite_snmp -d 2c -n 9 -o off
#                                               Success: Already OFF, 0   these agents do not support this PDU
#
# Since SNMP version 2c, a missing value is a valid response ("No Such Instance"), and these agents treat every response
# except "on" as off. With several plugs, they use the number of the first plug for all others. A host with two power
# supplies, or with a mistyped outlet number, is therefore reported as fenced while it is running. To detect this,
# query the status of each outlet separately while the host is up. Every outlet must report ON.
#
# Run this script on Debian 12. It unpacks the packages in a temporary directory, installs nothing, and uses only
# loopback.
set -euo pipefail
t=$(mktemp -d)
trap '[ ! -s "$t/pid" ] || kill "$(cat "$t/pid")" 2>/dev/null || true; rm -rf "$t"' EXIT

mkdir -p "$t/debs/partial" "$t/root"
apt-get install -qq -y --download-only --reinstall --no-install-recommends -o Debug::NoLocking=1 -o APT::Sandbox::User=root \
	-o Dir::Cache::archives="$t/debs" fence-agents=4.12.1-1 snmpd=5.9.3+dfsg-2+deb12u1 snmp=5.9.3+dfsg-2+deb12u1 \
	python3-pexpect python3-pycurl >/dev/null
for deb in "$t"/debs/*.deb; do
	case $deb in */libc6_* | */base-files_*) ;; *) dpkg -x "$deb" "$t/root" ;; esac
done
root=$t/root
export LD_LIBRARY_PATH=$root/usr/lib/x86_64-linux-gnu:$root/lib/x86_64-linux-gnu PATH=$root/usr/sbin:$root/usr/bin:$PATH

# Each outlet is a file that contains 1 for on or 2 for off. snmpd serves the files through its "pass" directive.
for outlet in 1 2 3; do echo 1 >"$t/$outlet"; done
cat >"$t/pdu" <<-'END'
	#!/bin/sh
	dir=$(dirname "$0") status=.1.3.6.1.4.1.318.1.1.12.3.5.1.1.4 command=.1.3.6.1.4.1.318.1.1.12.3.3.1.1.4
	case $1 in
	-g) ;;
	-s) echo "$4" >"$dir/${2##*.}"; exit ;;
	*) exit ;;
	esac
	case $2 in $status.[123] | $command.[123]) printf '%s\ninteger\n%s\n' "$2" "$(cat "$dir/${2##*.}")" ;; esac
END
chmod +x "$t/pdu"
cat >"$t/snmpd.conf" <<-END
	agentaddress udp:127.0.0.1:19161
	rwcommunity private 127.0.0.1
	sysobjectid .1.3.6.1.4.1.318.1.3.4.5
	pass .1.3.6.1.4.1.318.1.1.12.3 $t/pdu
END
timeout 300 snmpd -f -C -c "$t/snmpd.conf" -Lf "$t/log" -p "$t/pid" </dev/null >/dev/null 2>&1 &
for _ in $(seq 50); do
	snmpget -v 2c -c private -Oqn 127.0.0.1:19161 .1.3.6.1.2.1.1.2.0 >/dev/null 2>&1 && break
	sleep 0.2
done

failed=0
# The first argument is the expected output, exit code and outlet states. The others are the agent and its options.
try() {
	local want=$1 agent=$2 said code=0
	shift 2
	said=$(PYTHONPATH=$root/usr/share/fence:$root/usr/lib/python3/dist-packages timeout 60 python3 "$root/usr/sbin/$agent" \
		-a 127.0.0.1 -u 19161 -c private --snmpget-path="$root/usr/bin/snmpget" --snmpset-path="$root/usr/bin/snmpset" \
		--snmpwalk-path="$root/usr/bin/snmpwalk" "$@" 2>"$t/errors" | grep . | tail -n 1; exit "${PIPESTATUS[0]}") || code=$?
	said="${said:-an error}, $code, outlets $(cat "$t/1" "$t/2" "$t/3" | paste -sd ' ')"
	printf '%-46s %s\n' "$agent $*" "$said"
	[ "$said" = "$want" ] || { failed=1 && cat "$t/errors"; }
}
try "Status: ON, 0, outlets 1 1 1" fence_apc_snmp -d 2c -n 2 -o status
try "Success: Already OFF, 0, outlets 1 1 1" fence_apc_snmp -d 2c -n 9 -o off
try "an error, 1, outlets 1 1 1" fence_apc_snmp -d 1 -n 9 -o off
for agent in fence_emerson fence_ibmblade fence_intelmodular fence_ipdu fence_ifmib fence_tripplite_snmp; do
	try "Success: Already OFF, 0, outlets 1 1 1" $agent -d 2c -n 9 -o off
done
try "Success: Powered OFF, 0, outlets 2 1 1" fence_apc_snmp -d 2c -n 1,2 -o off
try "Status: OFF, 2, outlets 2 1 1" fence_apc_snmp -d 2c -n 1,2 -o status
[ $failed = 0 ] || { echo "this has changed" >&2 && exit 1; }
