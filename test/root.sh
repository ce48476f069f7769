#!/usr/bin/env bash
# The peers of another Debian in a root folder, kept between runs, and what runs against them. Needs root.
#   test/root.sh trixie                                makes the folder or takes the one that is there, and prints its path
#   test/root.sh trixie pgbouncer haproxy              the same with more packages
#   test/root.sh sid -- test/integration.sh patroni    runs a command there: this repository, Go and /tmp are where they are
#                                                      outside, and what it writes elsewhere is thrown away
# The folders are /var/tmp/quorate-root-SUITE, or below $QUORATE_ROOTS; one that is two weeks old is made anew.
set -euo pipefail
cd "$(dirname "$0")/.."
suite=${1:?which Debian: trixie, sid, bookworm}
shift
packages=()
while [ $# -gt 0 ] && [ "$1" != -- ]; do
	packages+=("$1")
	shift
done
[ $# -eq 0 ] || shift

if [ "$(id -u)" -ne 0 ]; then
	echo "test/root.sh: it makes a root folder with debootstrap, and needs root" >&2
	exit 1
fi
if ! command -v debootstrap >/dev/null; then
	export DEBIAN_FRONTEND=noninteractive
	apt-get install -y -qq --no-install-recommends debootstrap >&2 || { apt-get update -qq && apt-get install -y -qq --no-install-recommends debootstrap; } >&2
fi

top=${QUORATE_ROOTS:-/var/tmp}/quorate-root-$suite
root=$top/root
mkdir -p "$top/run"
exec 9>"$top/lock" # shared by whoever works in the folder, alone for whoever changes it

# Runs inside, in namespaces of its own for mounts and processes (install.sh ends the servers that it finds started): what the folder lacks of the list in test/install.sh.
install() {
	mount -t proc proc "$root/proc"
	mount --rbind /dev "$root/dev"
	mount -t tmpfs tmpfs "$root/tmp"
	cp /etc/resolv.conf "$root/etc/resolv.conf"
	cp test/install.sh "$root/tmp/install.sh"
	chroot "$root" /usr/bin/env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root QUORATE_PACKAGES="$*" /tmp/install.sh peers
	chroot "$root" apt-get clean
}
export -f install
export root
agents=fence-agents-common # what all fence agents share
[ "$suite" != bookworm ] || agents=fence-agents
fill() {
	unshare --mount --pid --fork --kill-child bash -euo pipefail -c 'install "$@"' bash ca-certificates git "$agents" "${packages[@]}" >>"$top/log" 2>&1 &&
		printf '%s\n' "$list" "${packages[@]}" >>"$top/made"
}
list=$(cat test/install.sh test/root.sh | cksum)
fresh() { [ -e "$top/made" ] && [ -z "$(find "$root/etc/dpkg/dpkg.cfg.d/lab" -mtime +13)" ]; }
complete() { fresh && [ -z "$(printf '%s\n' "$list" "${packages[@]}" | grep -vxFf "$top/made")" ]; }

flock -s 9
if ! complete; then
	flock 9
	if ! complete && ! { fresh && fill; }; then
		echo "== the peers of $suite: $top" >&2
		rm -rf --one-file-system "$root" "$top/made"
		mkdir -p "$root/etc/dpkg/dpkg.cfg.d"
		printf '%s\n' force-unsafe-io 'path-exclude=/usr/share/doc/*' 'path-exclude=/usr/share/man/*' 'path-exclude=/usr/share/locale/*' \
			>"$root/etc/dpkg/dpkg.cfg.d/lab" # nothing has to survive a power cut, and nobody reads there
		{ debootstrap --variant=minbase "$suite" "$root" >"$top/log" 2>&1 && fill; } || {
			tail -n 20 "$top/log" >&2
			exit 1
		}
	fi
	flock -s 9
fi
if [ $# -eq 0 ]; then
	echo "$root"
	exit
fi

# Runs inside, in namespaces of its own for mounts and processes: nothing of it outlives this script. The folder becomes
# the root of the namespace, not only of a process, because laboratories enter namespaces and leave them again.
inside() {
	mount -t tmpfs tmpfs "$top/run"
	mkdir "$top/run/upper" "$top/run/work" "$top/run/root"
	mount -t overlay -o "lowerdir=$root,upperdir=$top/run/upper,workdir=$top/run/work" peers "$top/run/root"
	for path in /dev /sys /tmp "$repository" "$history" "$GOROOT" "$GOMODCACHE" "$GOCACHE"; do
		mkdir -p "$path" "$top/run/root$path"
		mount --rbind "$path" "$top/run/root$path"
	done
	mkdir -p "out/$QUORATE_PEERS"
	mount --bind "out/$QUORATE_PEERS" "$top/run/root$repository/out" # runs for two suites at a time keep their logs apart
	# Laboratories note here which of them live: the next run in this folder removes what a killed one left in /tmp.
	mkdir -p "/run/quoratelab-$QUORATE_PEERS" "$top/run/root/run/quoratelab"
	mount --bind "/run/quoratelab-$QUORATE_PEERS" "$top/run/root/run/quoratelab"
	cp /etc/resolv.conf "$top/run/root/etc/resolv.conf"
	echo '127.0.0.1 localhost' >"$top/run/root/etc/hosts"
	mount -t proc proc "$top/run/root/proc"
	mkdir "$top/run/root/outside"
	cd "$top/run/root"
	pivot_root . outside
	umount -l /outside
	cd "$repository"
	"$@" || exit # not by exec: this shell is process 1, and takes care of orphans
	exit 0
}
export -f inside
go=${GO:-go}
repository=$PWD
history=$(git rev-parse --path-format=absolute --git-common-dir)
GOROOT=$("$go" env GOROOT) GOMODCACHE=$("$go" env GOMODCACHE) GOCACHE=$("$go" env GOCACHE)
export top repository history GOROOT GOMODCACHE GOCACHE
export CGO_ENABLED=0 QUORATE_PEERS=$suite PATH="$GOROOT/bin:$PATH"
exec unshare --mount --pid --fork --kill-child bash -euo pipefail -c 'inside "$@"' bash "$@"
