#!/usr/bin/env bash
# powerman reports a power-off that never happened as a success.
#
# The test uses powerman 2.3.27-2 with freeipmi's ipmipower 1.6.10-1 (Debian 12), and a BMC that openipmi's ipmi_sim
# simulates. ipmipower runs with --wait-until-off, as Debian's /etc/powerman/ipmipower.dev recommends:
#
#   the BMC                              powerman -0 node says               the machine
#   switches it off                      Command completed successfully, 0   off
#   accepts the request, does nothing    Command completed successfully, 0   on
#   refuses the password                 Command completed successfully, 0   on
#
# ipmipower itself reports both failures ("session timeout" and "password invalid", with exit code 1). The device file
# only waits for the next prompt, and ignores them. To fence with powerman, confirm the result with `powerman -q`.
# That command also exits with 0 when it reports "unknown", so its output must be parsed.
#
# Run this script on Debian 12. It unpacks the packages in a temporary directory, installs nothing, and uses only
# loopback.
set -euo pipefail
t=$(mktemp -d)
group() { [ -s "$t/$1.pid" ] && kill -- "-$(cat "$t/$1.pid")" 2>/dev/null || true; }
trap 'group powermand; group sim; rm -rf "$t"' EXIT

mkdir -p "$t/debs/partial" "$t/root" "$t/state"
apt-get install -qq -y --download-only --reinstall --no-install-recommends -o Debug::NoLocking=1 -o APT::Sandbox::User=root \
	-o Dir::Cache::archives="$t/debs" powerman=2.3.27-2 freeipmi-tools=1.6.10-1+b1 openipmi=2.0.33-1+b1 >/dev/null
for deb in "$t"/debs/*.deb; do
	case $deb in */libc6_* | */base-files_* | */init*) ;; *) dpkg -x "$deb" "$t/root" ;; esac
done
root=$t/root
export LD_LIBRARY_PATH=$root/usr/lib/x86_64-linux-gnu:$root/lib/x86_64-linux-gnu PATH=$root/usr/sbin:$root/usr/bin:$PATH

# The file "power" simulates the machine, and contains 1 while it is on. If the file "deaf" exists, power requests have
# no effect.
echo 1 >"$t/power"
cat >"$t/chassis" <<-END
	#!/bin/sh
	shift; what=\$1; shift
	while [ \$# -gt 0 ]; do
	  case "\$what \$1" in
	  "get power") echo "power:\$(cat $t/power)"; shift ;;
	  "set power") [ -e $t/deaf ] || echo "\$2" >$t/power; shift 2 ;;
	  *) exit 1 ;;
	  esac
	done
END
chmod +x "$t/chassis"
cat >"$t/lan.conf" <<-END
	name "bmc"
	set_working_mc 0x20
	startlan 1
	addr 127.0.0.1 19623
	priv_limit admin
	allowed_auths_admin none md2 md5 straight
	guid a123456789abcdefa123456789abcdef
	endlan
	chassis_control "$t/chassis 0x20"
	user 1 false "" "test" user 10 none md2 md5 straight
	user 2 true "fence" "right" admin 10 none md2 md5 straight
END
printf 'mc_setbmc 0x20\nmc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02\nmc_enable 0x20\n' >"$t/mc"
# The first argument names the PID file and the log file. The others are the command to run.
background() {
	local name=$1
	shift
	setsid sh -c 'echo $$ >"$0"; exec timeout 300 "$@"' "$t/$name.pid" "$@" </dev/null >"$t/$name.log" 2>&1 &
}
background sim ipmi_sim -c "$t/lan.conf" -f "$t/mc" -s "$t/state" -n

# Prints the command line of ipmipower. The arguments are the password and further options.
ipmipower() {
	echo "$root/usr/sbin/ipmipower --config-file=/dev/null -D LAN_2_0 -I 3 -W opensesspriv -l ADMIN -h 127.0.0.1:19623 -u fence -p $*"
}
# The argument is the password that powerman sends to the BMC.
manager() {
	group powermand
	cat >"$t/powerman.conf" <<-END
		include "$root/etc/powerman/ipmipower.dev"
		listen "127.0.0.1:19999"
		device "bmc" "ipmipower" "$(ipmipower "$1" --wait-until-on --wait-until-off) |&"
		node "node" "bmc" "127.0.0.1"
	END
	background powermand powermand -f -c "$t/powerman.conf"
	for _ in $(seq 50); do
		timeout 60 powerman -h 127.0.0.1:19999 -q >/dev/null 2>&1 && return
		sleep 0.2
	done
	cat "$t"/*.log && exit 1
}
failed=0
# The arguments are a description of the BMC's behavior, and the expected power state of the machine.
try() {
	local said code=0
	said=$(timeout 100 powerman -h 127.0.0.1:19999 -0 node 2>&1) || code=$?
	printf '%-36s %s, %s; machine: %s\n' "$1" "$said" "$code" "$(cat "$t/power")"
	[ "$said, $code, $(cat "$t/power")" = "Command completed successfully, 0, $2" ] || failed=1
}

manager right
try "switches it off" 0
echo 1 >"$t/power"
touch "$t/deaf"
try "takes the order, changes nothing" 1
echo "ipmipower itself: $($(ipmipower right --off --wait-until-off) 2>&1), exit code not 0"
rm "$t/deaf"
manager wrong
try "refuses the password" 1
said=$(timeout 100 powerman -h 127.0.0.1:19999 -q) && printf 'powerman -q says, with exit code 0:\n%s\n' "$said"
grep -q 'unknown: *node' <<<"$said" || failed=1
[ $failed = 0 ] || { echo "this has changed" >&2 && exit 1; }
