#!/usr/bin/env bash
# Runs the two commands of the README as a new user would. The environment is a minimal Debian with
# Go, make and git, an unprivileged user, a fresh clone of the last commit, and no network except
# for a Go module proxy. The script requires root.
#
# Usage:
#   test/bare.sh                     Run make demo and make test on Debian 12.
#   test/bare.sh trixie              Run them on Debian 13.
#   test/bare.sh bookworm 'bash -i'  Run other commands. Each argument is one command.
set -euo pipefail
cd "$(dirname "$0")/.."
suite=${1:-bookworm}
shift || true
[ $# -gt 0 ] || set -- 'make demo' 'make test'
go=${GO:-go}

if [ "$(id -u)" -ne 0 ]; then
	echo "test/bare.sh: root is required to create a chroot with debootstrap" >&2
	exit 1
fi
missing=""
for package in debootstrap iproute2; do
	dpkg-query -W -f '${Status}\n' "$package" 2>/dev/null | grep -qx 'install ok installed' || missing="$missing $package"
done
if [ -n "$missing" ]; then
	export DEBIAN_FRONTEND=noninteractive
	# shellcheck disable=SC2086 # The list is meant to be split.
	apt-get install -y -qq --no-install-recommends $missing ||
		{ apt-get update -qq && apt-get install -y -qq --no-install-recommends $missing; }
fi

# Each run locks its directory, so an unlocked directory was left by a killed run and is removed.
# All mounts are in a private mount namespace, so no mount outlives the run that created it.
for old in /var/tmp/quorate-bare-*/; do
	[ -e "$old/lock" ] || continue
	if flock -n "$old/lock" true; then rm -rf --one-file-system "$old"; fi
done
work_dir=$(mktemp -d /var/tmp/quorate-bare-XXXXXX)
trap 'rm -rf --one-file-system "$work_dir"' EXIT
trap 'exit 1' HUP INT TERM
exec 9>"$work_dir/lock"
flock 9
root=$work_dir/root

# The modules are downloaded through the host's Go proxy. Go's download cache then serves as the
# only module proxy inside the chroot.
"$go" mod download &
download=$!
echo "== creating a minimal Debian $suite"
mkdir -p "$root/etc/dpkg/dpkg.cfg.d"
# The chroot is temporary, so its files do not have to survive a power failure.
echo force-unsafe-io >"$root/etc/dpkg/dpkg.cfg.d/bare"
debootstrap --variant=minbase --include=ca-certificates,git,make "$suite" "$root" >"$work_dir/debootstrap.log" || {
	tail -n 20 "$work_dir/debootstrap.log" >&2
	exit 1
}
wait "$download"
mkdir "$root/usr/local/go" "$root/modules"
echo '127.0.0.1 localhost' >"$root/etc/hosts" # Every OS installer adds this entry.
chroot "$root" useradd --create-home --shell /bin/bash user
git clone -q --no-hardlinks . "$root/home/user/quorate"
chroot "$root" chown -R user: /home/user/quorate

# run_in_chroot runs each argument as a command of the unprivileged user. It must be called in new
# mount, PID and network namespaces, where loopback is the only network interface.
run_in_chroot() {
	ip link set lo up
	mount --bind -o ro "$GOROOT" "$root/usr/local/go"
	mount --bind -o ro "$MODULES" "$root/modules"
	mount -t proc proc "$root/proc"
	mount -t sysfs -o ro sysfs "$root/sys"
	mount --rbind /dev "$root/dev"
	for command in "$@"; do
		echo "== $command"
		SECONDS=0
		chroot --userspec=user:user "$root" /usr/bin/env -i HOME=/home/user USER=user TERM="${TERM:-dumb}" \
			PATH=/usr/local/go/bin:/usr/local/bin:/usr/bin:/bin GOPROXY=file:///modules \
			bash -c "cd ~/quorate && $command"
		echo "== $command: $SECONDS s"
	done
}
export -f run_in_chroot
export root GOROOT MODULES
GOROOT=$("$go" env GOROOT)
MODULES=$("$go" env GOMODCACHE)/cache/download
unshare --mount --net --pid --fork --kill-child bash -euo pipefail -c 'run_in_chroot "$@"' bash "$@"
