#!/usr/bin/env bash
# `ceph osd blocklist add` reports the new expiry time for an address that already has an entry, but keeps the old one.
#
# With Ceph 16.2.15, an entry of one hour is added again for 63 years. The command succeeds and prints the later
# date, but the entry still ends after one hour, and the host can then write again. To extend an entry, remove it
# first, and read the result back.
#
# This script requires Debian 12 and a network namespace. It unpacks Ceph in a temporary directory.
set -euo pipefail
if [ "${1:-}" != inside ]; then
	root=$(mktemp -d)
	trap 'rm -rf "$root"' EXIT
	mkdir "$root/partial"
	apt-get install -qq --download-only --reinstall --no-install-recommends -o Debug::NoLocking=1 \
		-o Dir::Cache::archives="$root" -o APT::Sandbox::User="$(id -un)" \
		{ceph-mon,ceph-base,ceph-common,librados2,python3-rados}=16.2.15+ds-0+deb12u1
	for package in "$root"/*.deb; do dpkg -x "$package" "$root"; done
	lib=$root/usr/lib/$(uname -m)-linux-gnu
	PATH=$root/usr/bin:$PATH LD_LIBRARY_PATH=$lib:$lib/ceph PYTHONPATH=$root/usr/lib/python3/dist-packages \
		CEPH_LIB=$lib/ceph/erasure-code unshare --map-root-user --net bash "$0" inside
	exit
fi
ip link set lo up
t=$(mktemp -d)
trap 'jobs -p | xargs -r kill; wait; rm -rf "$t"' EXIT
cd "$t"
fsid=$(cat /proc/sys/kernel/random/uuid)
export CEPH_CONF=$t/ceph.conf
cat >ceph.conf <<END
[global]
fsid = $fsid
mon host = v2:127.0.0.1:3300
auth cluster required = none
auth service required = none
auth client required = none
ms mon client mode = crc
mon data = $t/mon
mon data avail crit = 0
run dir = $t
log to file = false
mon cluster log to file = false
END
monmaptool --create --addv a '[v2:127.0.0.1:3300]' --fsid "$fsid" map >/dev/null
ceph-mon -i a --mkfs --monmap map
ceph-mon -i a -f 2>log &

ceph osd blocklist add 192.0.2.1 3600
before=$(ceph osd blocklist ls 2>/dev/null)
ceph osd blocklist add 192.0.2.1 2000000000
after=$(ceph osd blocklist ls 2>/dev/null)
printf 'stored before: %s\nstored after:  %s\n' "$before" "$after"
[[ $before == 192.0.2.1* && $before == "$after" ]] || { echo "this has changed" >&2 && exit 1; }
