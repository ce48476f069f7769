#!/usr/bin/env bash
# Maintains a chroot with another Debian release and its versions of the software that the
# integration tests run against, and runs commands in it. The script requires root.
#
# Usage:
#   test/root.sh trixie                    Create or reuse the chroot, and print its path.
#   test/root.sh trixie pgbouncer haproxy  Do the same, and install additional packages.
#   test/root.sh sid -- test/integration.sh patroni
#                                          Run a command in the chroot.
#
# The command finds this repository, Go and /tmp at the same paths as on the host. Anything that it
# writes elsewhere is discarded. The chroots are kept between runs in /var/tmp/quorate-root-SUITE,
# or below $QUORATE_ROOTS. A chroot is recreated when it is two weeks old.
set -euo pipefail
cd "$(dirname "$0")/.."
suite=${1:?name a Debian release: trixie, sid or bookworm}
shift
packages=()
while [ $# -gt 0 ] && [ "$1" != -- ]; do
	packages+=("$1")
	shift
done
[ $# -eq 0 ] || shift

if [ "$(id -u)" -ne 0 ]; then
	echo "test/root.sh: root is required to create a chroot with debootstrap" >&2
	exit 1
fi
if ! command -v debootstrap >/dev/null; then
	export DEBIAN_FRONTEND=noninteractive
	apt-get install -y -qq --no-install-recommends debootstrap >&2 ||
		{ apt-get update -qq && apt-get install -y -qq --no-install-recommends debootstrap; } >&2
fi

base=${QUORATE_ROOTS:-/var/tmp}/quorate-root-$suite
root=$base/root
mkdir -p "$base/run"
# A process holds this lock in shared mode to use the chroot, and in exclusive mode to change it.
exec 9>"$base/lock"

# install_packages installs the packages of test/install.sh that the chroot lacks. It must be called
# in new mount and PID namespaces, because install.sh stops the servers that start while it runs.
install_packages() {
	mount -t proc proc "$root/proc"
	mount --rbind /dev "$root/dev"
	mount -t tmpfs tmpfs "$root/tmp"
	cp /etc/resolv.conf "$root/etc/resolv.conf"
	cp test/install.sh "$root/tmp/install.sh"
	chroot "$root" /usr/bin/env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root \
		QUORATE_PACKAGES="$*" /tmp/install.sh peers
	chroot "$root" apt-get clean
}
export -f install_packages
export root
agents=fence-agents-common # This package has the library that all fence agents share.
[ "$suite" != bookworm ] || agents=fence-agents

# update_chroot installs the missing packages, and records in the file "made" what was installed.
update_chroot() {
	unshare --mount --pid --fork --kill-child bash -euo pipefail -c 'install_packages "$@"' bash \
		ca-certificates git "$agents" "${packages[@]}" >>"$base/log" 2>&1 &&
		printf '%s\n' "$scripts_checksum" "${packages[@]}" >>"$base/made"
}
scripts_checksum=$(cat test/install.sh test/root.sh | cksum)
is_recent() { [ -e "$base/made" ] && [ -z "$(find "$root/etc/dpkg/dpkg.cfg.d/lab" -mtime +13)" ]; }
is_up_to_date() {
	is_recent && [ -z "$(printf '%s\n' "$scripts_checksum" "${packages[@]}" | grep -vxFf "$base/made")" ]
}

flock -s 9
if ! is_up_to_date; then
	flock 9
	if ! is_up_to_date && ! { is_recent && update_chroot; }; then
		echo "== creating the chroot for Debian $suite in $base" >&2
		rm -rf --one-file-system "$root" "$base/made"
		mkdir -p "$root/etc/dpkg/dpkg.cfg.d"
		# The chroot does not have to survive a power failure, and needs no documentation or translations.
		printf '%s\n' force-unsafe-io 'path-exclude=/usr/share/doc/*' 'path-exclude=/usr/share/man/*' \
			'path-exclude=/usr/share/locale/*' >"$root/etc/dpkg/dpkg.cfg.d/lab"
		{ debootstrap --variant=minbase "$suite" "$root" >"$base/log" 2>&1 && update_chroot; } || {
			tail -n 20 "$base/log" >&2
			exit 1
		}
	fi
	flock -s 9
fi
if [ $# -eq 0 ]; then
	echo "$root"
	exit
fi

# run_in_chroot runs a command in an overlay of the chroot. It must be called in new mount and PID
# namespaces, so that no mount or process outlives this script. It uses pivot_root to change the root
# of the whole namespace, and not only of one process, because the tests enter and leave namespaces.
run_in_chroot() {
	mount -t tmpfs tmpfs "$base/run"
	mkdir "$base/run/upper" "$base/run/work" "$base/run/root"
	mount -t overlay -o "lowerdir=$root,upperdir=$base/run/upper,workdir=$base/run/work" peers "$base/run/root"
	for path in /dev /sys /tmp "$repository" "$git_dir" "$GOROOT" "$GOMODCACHE" "$GOCACHE"; do
		mkdir -p "$path" "$base/run/root$path"
		mount --rbind "$path" "$base/run/root$path"
	done
	mkdir -p "out/$QUORATE_PEERS"
	# Each Debian release has its own output directory, so that parallel runs keep their logs apart.
	mount --bind "out/$QUORATE_PEERS" "$base/run/root$repository/out"
	# Running test environments register in this directory. The next run in this chroot uses it to
	# remove the files that a killed run has left in /tmp.
	mkdir -p "/run/quoratelab-$QUORATE_PEERS" "$base/run/root/run/quoratelab"
	mount --bind "/run/quoratelab-$QUORATE_PEERS" "$base/run/root/run/quoratelab"
	cp /etc/resolv.conf "$base/run/root/etc/resolv.conf"
	# Some tests build an older commit, and must download its modules. A module proxy may have a
	# certificate from a private CA, so the chroot trusts the same CAs as the host.
	cp /etc/ssl/certs/ca-certificates.crt "$base/run/root/etc/ssl/certs/"
	echo '127.0.0.1 localhost' >"$base/run/root/etc/hosts"
	mount -t proc proc "$base/run/root/proc"
	mkdir "$base/run/root/outside"
	cd "$base/run/root"
	pivot_root . outside
	umount -l /outside
	cd "$repository"
	# The command is not run with exec, because this shell is PID 1 and must reap orphaned processes.
	"$@" || exit
	exit 0
}
export -f run_in_chroot
go=${GO:-go}
repository=$PWD
git_dir=$(git rev-parse --path-format=absolute --git-common-dir)
GOROOT=$("$go" env GOROOT) GOMODCACHE=$("$go" env GOMODCACHE) GOCACHE=$("$go" env GOCACHE)
export base repository git_dir GOROOT GOMODCACHE GOCACHE
export CGO_ENABLED=0 QUORATE_PEERS=$suite PATH="$GOROOT/bin:$PATH"
exec unshare --mount --pid --fork --kill-child bash -euo pipefail -c 'run_in_chroot "$@"' bash "$@"
