#!/usr/bin/env bash
# Two Patroni hosts with the same configuration file can use different DCSs, and each can then have its own primary.
#
# The test uses Patroni 3.0.2-1 (Debian 12). The file names two DCSs, as during a migration from Consul to etcd:
#
#   consul: {host: 127.0.0.1:18500}
#   etcd3: {hosts: 127.0.0.1:12379}
#
#   a host with python3-etcd and python3-consul     connects to 127.0.0.1:18500 (Consul)
#   a host with python3-etcd alone                  connects to 127.0.0.1:12379 (etcd)
#
# Patroni uses the first DCS in alphabetical order whose library it can load. It skips the others with a message that
# appears only at the log level DEBUG. Debian's package requires only one of the libraries, so hosts that were installed
# at different times can differ. Configure only one DCS, and check on every host which DCS `patronictl list` queries.
#
# Run this script on Debian 12. It unpacks the packages in a temporary directory and installs nothing. It connects only
# to loopback ports on which no server listens.
set -euo pipefail
t=$(mktemp -d)
trap 'rm -rf "$t"' EXIT

mkdir -p "$t/debs/partial" "$t/root"
apt-get install -qq -y --download-only --reinstall --no-install-recommends -o Debug::NoLocking=1 -o APT::Sandbox::User=root \
	-o Dir::Cache::archives="$t/debs" patroni=3.0.2-1 python3-etcd=0.4.5-4 python3-consul=0.7.1-2 python3-psycopg2 python3-click \
	python3-dateutil python3-pkg-resources python3-prettytable python3-psutil python3-urllib3 python3-yaml python3-cdiff \
	python3-dnspython python3-requests python3-six python3-wcwidth python3-certifi python3-chardet python3-idna >/dev/null
for deb in "$t"/debs/*.deb; do
	case $deb in */libc6_* | */base-files_*) ;; *) dpkg -x "$deb" "$t/root" ;; esac
done

cat >"$t/patroni.yml" <<-'END'
	scope: shop
	name: pg1
	consul: {host: "127.0.0.1:18500"}
	etcd3: {hosts: "127.0.0.1:12379"}
END

failed=0
# The arguments are a description of the host, and the address that Patroni is expected to connect to.
asks() {
	local said
	# The options -S and -s make Python use only the unpacked packages.
	said=$(LOGLEVEL=DEBUG PATH=$t/root/usr/bin:/usr/bin:$PATH PYTHONPATH=$t/root/usr/lib/python3/dist-packages \
		LD_LIBRARY_PATH=$t/root/usr/lib/x86_64-linux-gnu:$t/root/lib/x86_64-linux-gnu \
		timeout 10 python3 -S -s "$t/root/usr/bin/patronictl" -c "$t/patroni.yml" list 2>&1 |
		tee "$t/log" | sed -n 's/.*Starting new HTTP connection ([0-9]*): //p' | head -n 1) || true
	printf '%-48s asks %s\n' "$1" "${said:-nobody}"
	[ "$said" = "$2" ] || { failed=1 && tail -n 5 "$t/log"; }
}
asks "a host with python3-etcd and python3-consul" 127.0.0.1:18500
rm -r "$t"/root/usr/lib/python3/dist-packages/consul
asks "a host with python3-etcd alone" 127.0.0.1:12379
[ $failed = 0 ] || { echo "this has changed" >&2 && exit 1; }
