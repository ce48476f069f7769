"""Runs in the VM of watchdog-vm.sh. It prints one line "CASE name: result" for each case."""
import argparse, os, subprocess, time

import demo


def shell(command):
    return subprocess.run(command, shell=True).returncode


def report(name, result):
    print("CASE %s: %s" % (name, result), flush=True)


def write(path, text):
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "w") as f:
        f.write(text)


def define_patroni(extra=""):
    """Keeps Patroni's packaged unit, but only checks that its user can write to the device."""
    write("/etc/systemd/system/patroni.service.d/test.conf",
          "[Unit]\nDefaultDependencies=no\n[Service]\nType=oneshot\nRestart=no\nTimeoutSec=infinity\nExecStart=\n"
          "ExecStart=/usr/bin/test -c /dev/watchdog -a -w /dev/watchdog\n" + extra)
    shell("systemctl daemon-reload")


def set_systemd_watchdog(seconds):
    write("/etc/systemd/system.conf", "[Manager]\nRuntimeWatchdogSec=%d\n" % seconds)
    shell("systemctl daemon-reload")


def verify(name, ttl=20):
    try:
        watchdog = demo.verify_watchdog(member, {"ttl": ttl, "loop_wait": 5}, True)
    except demo.Unusable as err:
        return report(name, err)
    report(name, "verified %s %d" % (" ".join(watchdog.device.modules), watchdog.timeout))
    return watchdog


member = demo.find_member(argparse.Namespace(files=[], no_restart=False))
define_patroni()
verify("no device")
shell("modprobe softdog")
verify("softdog")
shell("rmmod softdog")

# A test that left the watchdog running would reset the VM within five seconds.
shell("modprobe i6300esb heartbeat=5")
verify("timeout too long", 5000)
demo.grant_device(demo.Changes(), member, verify("hardware").device)
shell("systemctl daemon-reload")
time.sleep(7)
report("after the test", demo.read_attribute("/sys/class/watchdog/watchdog0/state"))
shell("rmmod i6300esb")
report("after a reboot", "exit code %d" % shell("systemctl start patroni"))

with open("/dev/watchdog0", "wb", buffering=0) as device:
    device.write(b"V")
    verify("held")
set_systemd_watchdog(600)
verify("systemd")
set_systemd_watchdog(0)
write("/etc/patroni/other.yml", member.files[member.path].replace("scope: demo", "scope: other"))
verify("second Patroni")
os.remove("/etc/patroni/other.yml")
shell("rmmod i6300esb")

shell("modprobe ipmi_si && modprobe ipmi_watchdog")
verify("IPMI by default")
shell("rmmod ipmi_watchdog && modprobe ipmi_watchdog timeout=15")
verify("IPMI")
time.sleep(17)
define_patroni("PrivateDevices=yes\n")
verify("sandbox")
shell("rmmod ipmi_watchdog")

shell("modprobe i6300esb heartbeat=5 nowayout=1")
verify("nowayout")
time.sleep(7)
report("at the end", "running")

# This shows that the emulated watchdog really resets the VM.
shell("echo 1 >/dev/watchdog")
time.sleep(30)
report("control", "the watchdog did not fire")
shell("/test/busybox reboot -f")
