sbd_conf=/etc/default/sbd
[ ! -e /etc/sysconfig/sbd ] || sbd_conf=/etc/sysconfig/sbd
sbd_setting() { sed -n "s/^$1=[\"']*\([^\"']*\).*/\1/p" $sbd_conf 2>/dev/null | tail -n 1; }
watchdog() { cat "/sys/class/watchdog/watchdog0/$1" 2>/dev/null || true; }
sbd_runs() { pidof sbd >/dev/null; }

# A running diskless SBD resets its node as soon as a quorum device is added whose sync_timeout is
# longer than the watchdog timeout.
check_sbd() {
	sbd_runs && [ -z "$(sbd_setting SBD_DEVICE)" ] || return 0
	for seconds in "$(sbd_setting SBD_WATCHDOG_TIMEOUT | tr -dc 0-9)" "$(watchdog timeout)"; do
		[ "${seconds:-0}" -ge @WATCHDOG@ ] ||
			fail "SBD could reset this node when the quorum device is added. Set SBD_WATCHDOG_TIMEOUT=@WATCHDOG@ in $sbd_conf, and restart the cluster on this node first"
	done
}

# sbd_obstacle prints why SBD cannot be set up, or nothing.
sbd_obstacle() {
	longest=$(watchdog max_timeout)
	if [ "${QUORATE_SBD:-}" = no ]; then
		echo "QUORATE_SBD is no"
	elif [ -n "$(sbd_setting SBD_DEVICE)" ]; then
		echo "SBD uses a shared disk, which the witnesses do not accept as evidence"
	elif [ ! -e /dev/watchdog ] || [ -z "$(watchdog state)" ]; then
		echo "this node has no watchdog. Load its driver (such as iTCO_wdt or ipmi_watchdog), or add one to the VM"
	elif [ "$(watchdog identity)" = "Software Watchdog" ]; then
		echo "softdog cannot reset a hung kernel. Use a hardware or hypervisor watchdog"
	elif [ "${longest:-0}" -gt 0 ] && [ "$longest" -lt @WATCHDOG@ ]; then
		echo "the watchdog supports at most $longest s, and @WATCHDOG@ s are needed"
	elif [ "$(watchdog state)" = active ] && ! sbd_runs; then
		echo "another program uses the watchdog. Check RuntimeWatchdogSec of systemd"
	elif ! command -v sbd >/dev/null || [ ! -e $sbd_conf ]; then
		echo "the package sbd is not installed"
	fi
}

set_up_sbd() {
	obstacle=$(sbd_obstacle)
	if [ -n "$obstacle" ]; then
		echo "$(uname -n): the failover after a site failure is MANUAL."
		echo "  Cause: $obstacle."
		echo "  To make it automatic, change that and run this script again."
		echo "  Otherwise an operator must confirm that a lost node is off: witnessctl fence confirm-off NODE"
		return
	fi
	if sbd_runs; then
		echo "$(uname -n): SBD already runs, and its settings were not changed."
		return
	fi
	[ -e $sbd_conf.before-witnesses ] || cp -p $sbd_conf $sbd_conf.before-witnesses
	sed -i -E '/^SBD_(PACEMAKER|WATCHDOG_DEV|WATCHDOG_TIMEOUT)=/d' $sbd_conf
	printf '%s\n' SBD_PACEMAKER=yes SBD_WATCHDOG_DEV=/dev/watchdog SBD_WATCHDOG_TIMEOUT=@WATCHDOG@ >>$sbd_conf
	systemctl enable --quiet sbd
	echo "$(uname -n): SBD is configured, but is not armed yet."
	echo "  It uses the watchdog $(watchdog identity)."
	echo "  When all nodes have run this script, restart the cluster on one node at a time:"
	echo "  systemctl stop pacemaker && systemctl restart corosync && systemctl start corosync-qdevice pacemaker"
}
