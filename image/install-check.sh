#!/usr/bin/env bash
# Installs the packages of out/release on this Debian machine, founds a cluster of
# one witness with them, runs it as its user, and removes them again (root).
set -euo pipefail
cd "$(dirname "$0")/../${OUT:-out/release}"
arch=$(dpkg --print-architecture)
say() { echo "== $*"; }
fail() { echo "install-check: $*" >&2; exit 1; }
for path in /etc/quorate /var/lib/quorate /usr/bin/witnessd; do
	[ ! -e "$path" ] || fail "$path is there already: this machine has a witness, or had one"
done
home=$(mktemp -d)
pid=
finish() {
	[ -z "$pid" ] || kill "$pid" 2>/dev/null || true
	dpkg --purge quorate quorate-agent >/dev/null 2>&1 || true
	rm -rf "$home" /etc/quorate /var/lib/quorate
	userdel quorate 2>/dev/null || true
}
trap finish EXIT

say "$(sha256sum --quiet -c SHA256SUMS && echo "checksums are right")"
if command -v lintian >/dev/null; then
	lintian --fail-on error,warning ./*_"$arch".deb || fail "lintian complains"
fi
dpkg -i ./quorate_*_"$arch".deb ./quorate-agent_*_"$arch".deb >/dev/null
[ "$(stat -c %U:%a /var/lib/quorate)" = quorate:700 ] || fail "the data directory is not the witness's own"
pgrep -x witnessd -u quorate >/dev/null && fail "the package has started the witness"
for program in witnessd witnessctl witness-agent fence_witness; do $program --version; done
/usr/lib/ocf/resource.d/quorate/lease meta-data | grep -q '<resource-agent name="lease"'
man -w witnessctl-doctor witness-agent witness-agent-run fence_witness witnessd >/dev/null

say "a cluster of one witness"
export HOME=$home XDG_CONFIG_HOME=$home
witnessctl init --name w1 --address 127.0.0.1 --no-start >/dev/null
[ "$(stat -c %U /etc/quorate/identity/*.key | sort -u)" = quorate ] || fail "the witness cannot read its own key"
sed -i 's/^dns:.*/dns: {listen: "127.0.0.1:5300"}/' /etc/quorate/witnessd.yaml
witnessctl doctor || true # alone it is never well
setpriv --reuid quorate --regid quorate --clear-groups /usr/bin/witnessd --config /etc/quorate/witnessd.yaml 2>"$home/log" &
pid=$!
for _ in $(seq 300); do
	witnessctl status >"$home/status" 2>/dev/null && grep -q "| w1 .*leader" "$home/status" && break
	kill -0 "$pid" || { cat "$home/log"; fail "the witness has stopped"; }
	sleep 0.2
done
grep -q "| w1 .*leader" "$home/status" || { cat "$home/status" "$home/log"; fail "no leader"; }
head -5 "$home/status"
witnessctl doctor || true
kill "$pid" && wait "$pid" || fail "it does not end well: $(tail -3 "$home/log")"
pid=

say "remove, and purge: the log stays"
dpkg --remove quorate quorate-agent >/dev/null
[ ! -e /usr/bin/witnessd ] || fail "a program is left"
dpkg --purge quorate | grep -q "Kept /var/lib/quorate" || fail "purge says nothing of what it keeps"
[ -e /var/lib/quorate/node.json ] && [ ! -e /etc/default/witnessd ] || fail "purge keeps and removes the wrong things"
say "the packages are well"
