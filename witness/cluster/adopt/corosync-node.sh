#!/bin/sh
# Configures this node of the corosync cluster @NAME@ to use the witnesses as its quorum device.
# Run this script as root on every node, in any order. It is safe to run it again.
# The script contains the private key of the cluster, so delete it when all nodes are done.
set -eu
umask 077
conf=/etc/corosync/corosync.conf
db=/etc/corosync/qdevice/net/nssdb
fail() { printf '%s: the setup stopped. Nothing was changed.\n  Cause: %s.\n' "$(uname -n)" "$*" >&2; exit 1; }
cmap_value() { corosync-cmapctl -g "$1" 2>/dev/null | sed 's/.* = //'; }

@SBD@
check_sbd
command -v corosync-qdevice-net-certutil >/dev/null || fail "the package corosync-qdevice is missing. Install it first"
node=$(cmap_value runtime.votequorum.this_node_id)
[ -n "$node" ] || fail "corosync is not running on this node"
[ "$(cmap_value totem.cluster_name)" = '@NAME@' ] || fail "this is a node of $(cmap_value totem.cluster_name), not of @NAME@"
case $node in
@HOSTS@
*) fail "node $node is not in the corosync.conf that was adopted" ;;
esac
case $(sha256sum <$conf) in
@OLD@*) cp -p $conf $conf.before-witnesses ;;
@NEW@*) ;;
*) fail "$conf differs from the file that was adopted. Copy the same file to all nodes, and adopt the cluster again" ;;
esac

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cat >"$work/corosync.conf" <<'END'
@CONF@END
cat >"$work/ca.pem" <<'END'
@CA@END
base64 -d >"$work/cluster.p12" <<'END'
@P12@
END

# Import the certificates into the NSS database that corosync-qdevice reads.
if [ -e $db ] && [ ! -e $db.before-witnesses ]; then mv $db $db.before-witnesses; fi
rm -rf $db
mkdir -p $db
{
	corosync-qdevice-net-certutil -i -c "$work/ca.pem"
	corosync-qdevice-net-certutil -m -c "$work/cluster.p12"
	# pk12util chooses its own nickname for the certificate, but corosync-qdevice expects "Cluster Cert".
	nickname=$(certutil -L -d $db | sed -n 's/ *u,u,u *$//p')
	certutil --rename -d $db -f $db/pwdfile.txt -n "$nickname" --new-n 'Cluster Cert'
} >"$work/certutil.log" 2>&1 || { cat "$work/certutil.log" >&2; exit 1; }

# One host name resolves to all witnesses. Each node lists a different witness first.
grep -v '# quorate$' /etc/hosts >"$work/hosts" || true
for address in $witnesses; do echo "$address @HOST@ # quorate"; done >>"$work/hosts"
cat "$work/hosts" >/etc/hosts

cat "$work/corosync.conf" >$conf
corosync-cfgtool -R >/dev/null
set_up_sbd

# While any node still uses the old corosync.conf (two_node: 1), a quorum device could give both
# sides of a network partition a quorum. The device therefore starts only after corosync reports
# that all nodes have loaded the new file.
list_outdated_nodes='corosync-cmapctl | sed -n "s/^runtime\.members\.\([0-9]*\)\.config_version.* = \(.*\)/\1 \2/p" | grep -v " @VERSION@$" | cut -d" " -f1 | tr "\n" " "'
start_qdevice='systemctl enable --quiet corosync-qdevice; systemctl restart corosync-qdevice'
for _ in 1 2 3 4 5; do
	[ -n "$(eval "$list_outdated_nodes")" ] || break
	sleep 1
done
remaining_nodes=$(eval "$list_outdated_nodes")
if [ -n "$remaining_nodes" ]; then
	systemctl stop quorate-qdevice 2>/dev/null || true
	systemd-run --quiet --collect --unit quorate-qdevice \
		sh -c "while [ -n \"\$($list_outdated_nodes)\" ]; do sleep 1; done; $start_qdevice"
	echo "$(uname -n) is ready."
	echo "  Its quorum device starts when this script has run on the remaining nodes: $remaining_nodes"
	exit 0
fi
sh -c "$start_qdevice"
for _ in $(seq 60); do
	corosync-quorumtool -s | grep -q '^ *0 *1 *Qdevice' && break
	sleep 1
done
corosync-quorumtool -s || true
