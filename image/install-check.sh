#!/usr/bin/env bash
# Installs the packages in out/release on this Debian machine, creates a cluster of one witness,
# runs the witness as its service user, and removes the packages again. The script requires root.
set -euo pipefail
cd "$(dirname "$0")/../${OUT:-out/release}"
arch=$(dpkg --print-architecture)
print_step() { echo "== $*"; }
fail() { echo "install-check: $*" >&2; exit 1; }
for path in /etc/quorate /var/lib/quorate /usr/bin/witnessd; do
	[ ! -e "$path" ] || fail "$path already exists, so a witness is or was installed on this machine"
done
home=$(mktemp -d)
pid=
clean_up() {
	[ -z "$pid" ] || kill "$pid" 2>/dev/null || true
	dpkg --purge quorate quorate-agent >/dev/null 2>&1 || true
	rm -rf "$home" /etc/quorate /var/lib/quorate
	userdel quorate 2>/dev/null || true
}
trap clean_up EXIT

sha256sum --quiet -c SHA256SUMS || fail "a file does not match its checksum"
if command -v lintian >/dev/null; then
	lintian --fail-on error,warning ./*_"$arch".deb || fail "lintian reported errors or warnings"
fi
dpkg -i ./quorate_*_"$arch".deb ./quorate-agent_*_"$arch".deb >/dev/null
[ "$(stat -c %U:%a /var/lib/quorate)" = quorate:700 ] || fail "the data directory has the wrong owner or mode"
pgrep -x witnessd -u quorate >/dev/null && fail "the package has started the witness"
for program in witnessd witnessctl witness-vmfence witness-bgp witness-agent fence_witness; do $program --version; done
/usr/lib/ocf/resource.d/quorate/lease meta-data | grep '<resource-agent name="lease"' >/dev/null
man -w witnessctl-doctor witness-agent witness-agent-run fence_witness witnessd witness-vmfence witness-bgp >/dev/null

print_step "creating a cluster of one witness"
export HOME=$home XDG_CONFIG_HOME=$home
witnessctl init --name w1 --address 127.0.0.1 --no-start >/dev/null
[ "$(stat -c %U /etc/quorate/identity/*.key | sort -u)" = quorate ] || fail "the witness cannot read its own key"
sed -i 's/^dns:.*/dns: {listen: "127.0.0.1:5300"}/' /etc/quorate/witnessd.yaml
witnessctl doctor || true # A single witness is never reported as healthy.
setpriv --reuid quorate --regid quorate --clear-groups \
	/usr/bin/witnessd --config /etc/quorate/witnessd.yaml 2>"$home/log" &
pid=$!
for _ in $(seq 300); do
	witnessctl status >"$home/status" 2>/dev/null && grep -q "| w1 .*leader" "$home/status" && break
	kill -0 "$pid" || { cat "$home/log"; fail "the witness has stopped"; }
	sleep 0.2
done
grep -q "| w1 .*leader" "$home/status" || { cat "$home/status" "$home/log"; fail "no leader"; }
head -5 "$home/status"
pgrep -x witness-bgp -P "$pid" >/dev/null && fail "a witness without routers has started witness-bgp"
witnessctl doctor || true
kill "$pid" && wait "$pid" || fail "the witness did not shut down cleanly: $(tail -3 "$home/log")"
pid=

print_step "removing and purging the packages, which must keep the Raft log"
dpkg --remove quorate quorate-agent >/dev/null
[ ! -e /usr/bin/witnessd ] || fail "witnessd was not removed"
# With -q, grep would exit at the first match, and the package's script could die of SIGPIPE.
dpkg --purge quorate | grep "Kept /var/lib/quorate" >/dev/null ||
	fail "the purge did not report the files that it kept"
[ -e /var/lib/quorate/node.json ] || fail "the purge removed the data of the witness"
[ ! -e /etc/default/witnessd ] || fail "the purge did not remove /etc/default/witnessd"
print_step "the packages passed all checks"
