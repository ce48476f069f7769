# This part verifies the watchdog. The witnesses trust the tag that it sets, so a watchdog counts as
# unusable whenever there is doubt. The device is opened only if it is known to be stoppable.

TAG = "quorate_watchdog"
SYS = "/sys"
MIN_SAFETY_MARGIN = 5  # The witnesses ignore a watchdog with a smaller margin.
LEGACY_DEVICE = os.makedev(10, 130)  # This is /dev/watchdog, an alias of watchdog0.
WATCHDOG_DAEMONS = ("watchdog", "wd_keepalive", "sbd", "watchdog-mux", "bmc-watchdog")

# These constants are from linux/watchdog.h.
# POWER, MIPS and SPARC encode the direction of an ioctl differently.
IOC_READ = 0x40000000 if os.uname()[4].startswith(("ppc", "mips", "sparc")) else 0x80000000
WDIOC_GETSUPPORT = IOC_READ | 0x285700
WDIOC_GETTIMEOUT = IOC_READ | 0x45707
WDIOC_SETTIMEOUT = 0xC0045706
WDIOF_SETTIMEOUT = 0x80
WDIOF_MAGICCLOSE = 0x100
WDIOF_ALARMONLY = 0x400


class Unusable(Exception):
    """The watchdog cannot serve as evidence. The message has the cause and the next step."""


# modules are the kernel modules to load at boot. state is the path of the sysfs attribute that
# tells whether the watchdog runs, or "". numbers are the device numbers that lead to the watchdog.
Device = collections.namedtuple("Device", "path identity modules state numbers")
Watchdog = collections.namedtuple("Watchdog", "section device timeout")


def read_attribute(*path):
    """Returns the value of a sysfs attribute, or "" if it cannot be read."""
    try:
        with open(os.path.join(*path)) as f:
            return f.read().strip()
    except OSError:
        return ""


def is_off(section):
    return str(section.get("mode", "automatic")).lower() not in ("auto", "automatic", "require", "required")


def require_stoppable(path, nowayout):
    if nowayout in ("1", "Y"):
        raise Unusable("%s has nowayout set, so every switchover and every pause would reset the host. "
                       "Load its driver with nowayout=0" % path)
    if nowayout not in ("0", "N"):
        raise Unusable("the script cannot safely test %s, because the kernel does not report its nowayout setting. "
                       "Use a kernel with CONFIG_WATCHDOG_SYSFS" % path)


def describe_ipmi_watchdog(path):
    """Describes the IPMI watchdog from its module parameters, because its driver is older than the
    kernel's watchdog class."""
    parameters = os.path.join(SYS, "module/ipmi_watchdog/parameters")
    require_stoppable(path, read_attribute(parameters, "nowayout"))
    if read_attribute(parameters, "action") not in ("reset", "power_cycle", "power_off"):
        raise Unusable("%s does not reset the host. Load ipmi_watchdog with action=reset" % path)
    return Device(path, "IPMI", ["ipmi_watchdog"], "", {LEGACY_DEVICE})


def driver_modules(directory):
    """Returns the module of a watchdog. Some drivers, such as i6300esb, do not link to theirs in
    sysfs. The result is then all hardware watchdog drivers that are loaded."""
    link = os.path.join(directory, "device/driver/module")
    if os.path.exists(link):
        return [os.path.basename(os.path.realpath(link))]
    files = glob.glob("/lib/modules/%s/kernel/drivers/watchdog/*.ko*" % os.uname()[2])
    names = sorted(os.path.basename(f).split(".")[0].replace("-", "_") for f in files)
    drivers = [name for name in names if name not in ("softdog", "watchdog")]  # "watchdog" is the kernel's core.
    return [name for name in drivers if os.path.isdir(os.path.join(SYS, "module", name))]


def describe_device(path, number):
    """Reads from sysfs what is known of a watchdog without opening it."""
    directory = os.path.join(SYS, "dev/char/%d:%d" % (os.major(number), os.minor(number)))
    first = os.path.join(SYS, "class/watchdog/watchdog0")
    if number == LEGACY_DEVICE:
        directory = first
        if not os.path.isdir(first) and os.path.isdir(os.path.join(SYS, "module/ipmi_watchdog")):
            return describe_ipmi_watchdog(path)
    identity = read_attribute(directory, "identity")
    if identity == "Software Watchdog":
        raise Unusable("%s is softdog, a timer in the kernel that does not fire if the kernel hangs. Load the driver "
                       "of a hardware watchdog (iTCO_wdt, sp5100_tco, ipmi_watchdog; i6300esb in a VM)" % path)
    require_stoppable(path, read_attribute(directory, "nowayout"))
    numbers = {number}
    if os.path.realpath(directory) == os.path.realpath(first):
        numbers |= {LEGACY_DEVICE, os.makedev(*map(int, read_attribute(first, "dev").split(":")))}
    return Device(path, identity, driver_modules(directory), os.path.join(directory, "state"), numbers)


def device_number(path):
    """Returns the number of a character device, or None for anything else."""
    try:
        info = os.stat(path)
    except OSError:
        return None
    return info.st_rdev if stat.S_ISCHR(info.st_mode) else None


def require_unused(device):
    """Raises Unusable if the watchdog is in use. Only one process can open a watchdog, so Patroni
    could not become primary."""
    for link in glob.glob("/proc/[0-9]*/fd/*"):
        try:
            is_device = os.readlink(link).startswith("/dev/")  # A stat of other files can hang on NFS.
        except OSError:
            continue
        if is_device and device_number(link) in device.numbers:
            pid = link.split("/")[2]
            raise Unusable("%s is in use by %s (process %s). Make that program release the watchdog. For systemd, "
                           "set RuntimeWatchdogSec=0 in /etc/systemd/system.conf"
                           % (device.path, read_attribute("/proc", pid, "comm"), pid))
    if read_attribute(device.state) == "active":
        raise Unusable("the timer of %s is already running. Find out what started it" % device.path)


def require_no_other_patroni(device, config_path, config):
    """Raises Unusable if another Patroni on this host would compete for the device. Patroni uses
    /dev/watchdog by default."""
    for path in glob.glob(os.path.join(os.path.dirname(config_path), "*.y*ml")):
        try:
            with open(path) as f:
                other = yaml.safe_load(f)
            is_other = other["scope"] != config["scope"] and "name" in other
        except (OSError, yaml.YAMLError, KeyError, TypeError):
            continue
        section = other.get("watchdog") or {}
        if is_other and not is_off(section) and device_number(section.get("device", "/dev/watchdog")) in device.numbers:
            raise Unusable("another Patroni instance on this host also uses %s. "
                           "Set `watchdog: {mode: off}` in %s" % (device.path, path))


def require_available_after_boot(device, unit):
    """Looks for services that would take the device at boot, and for a sandbox that hides it."""
    systemd_device = systemctl_show("WatchdogDevice") or "/dev/watchdog"
    if systemctl_show("RuntimeWatchdogUSec") not in ("", "0") and device_number(systemd_device) in device.numbers:
        raise Unusable("systemd is configured to use %s. Set RuntimeWatchdogSec=0 in /etc/systemd/system.conf "
                       "and run `systemctl daemon-reexec`" % device.path)
    for daemon in WATCHDOG_DAEMONS:
        if subprocess.run(["systemctl", "is-enabled", daemon], stdout=subprocess.PIPE,
                          stderr=subprocess.DEVNULL).stdout.strip() == b"enabled":
            raise Unusable("the service %s would take the watchdog at boot. Disable that service" % daemon)
    allowed = systemctl_show("DeviceAllow", unit)
    restricted = allowed or systemctl_show("DevicePolicy", unit) not in ("", "auto")
    if systemctl_show("PrivateDevices", unit) == "yes" or (restricted and device.path + " " not in allowed):
        raise Unusable("the service %s cannot open devices. Set PrivateDevices=no and `DeviceAllow=%s rw` "
                       "with `systemctl edit %s`" % (unit, device.path, unit))


def ioctl_int(fd, request, value=0):
    return struct.unpack("i", fcntl.ioctl(fd, request, struct.pack("i", value)))[0]


def query_timeout(fd, timeout):
    """Returns the options of an open watchdog, and the timeout that Patroni would get from it."""
    options = struct.unpack_from("I", fcntl.ioctl(fd, WDIOC_GETSUPPORT, bytes(40)))[0]
    original = ioctl_int(fd, WDIOC_GETTIMEOUT)
    if not options & WDIOF_SETTIMEOUT:
        return options, original
    ioctl_int(fd, WDIOC_SETTIMEOUT, timeout)
    actual = ioctl_int(fd, WDIOC_GETTIMEOUT)
    ioctl_int(fd, WDIOC_SETTIMEOUT, original)
    return options, actual


def keep_feeding(device):
    """Saves the host from a reset if a faulty driver did not stop the watchdog."""
    with open(device.path, "wb", buffering=0) as f:
        feeder = subprocess.Popen(["sh", "-c", "while echo 1; do sleep 1; done"], stdin=subprocess.DEVNULL, stdout=f,
                                  stderr=subprocess.DEVNULL, start_new_session=True)
    raise Unusable("%s did not stop after the test. The script started process %d to keep feeding it. "
                   "Do not kill that process, or the host will be reset. Reboot the host in a maintenance window"
                   % (device.path, feeder.pid))


def probe_device(device, timeout, loop_wait):
    """Starts the watchdog for a moment to see whether it accepts the timeout."""
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGHUP, signal.SIGINT, signal.SIGTERM, signal.SIGTSTP})
    try:
        with open(device.path, "wb", buffering=0) as f:
            # After "V" the kernel stops the watchdog on close, even if this process is killed.
            f.write(b"V")
            options, actual = query_timeout(f.fileno(), timeout)
    except OSError as err:
        raise Unusable("%s failed the test with a timeout of %d s (%s). Check its limits with `wdctl`"
                       % (device.path, timeout, err.strerror))
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        if read_attribute(device.state) == "active":
            keep_feeding(device)
    if options & WDIOF_ALARMONLY:
        raise Unusable("%s only raises an alarm and does not reset the host. Use another watchdog" % device.path)
    # The IPMI driver implements magic close without announcing it.
    if not options & WDIOF_MAGICCLOSE and device.identity != "IPMI":
        raise Unusable("%s would not reset the host if Patroni crashed, because its driver has no magic close "
                       "support. Use another watchdog" % device.path)
    # Patroni refuses a longer timeout. A much shorter one would reset the host during a slow loop.
    if not max(timeout - 1, loop_wait + 1) <= actual <= timeout:
        raise Unusable("%s uses a timeout of %d s, and Patroni needs %d s. Set the driver's timeout in "
                       "/etc/modprobe.d, or change Patroni's watchdog.safety_margin" % (device.path, actual, timeout))


def can_write(user, path):
    account = pwd.getpwnam(user)

    def become_user():
        if os.getuid() != account.pw_uid:
            os.initgroups(user, account.pw_gid)
            os.setgid(account.pw_gid)
            os.setuid(account.pw_uid)

    return subprocess.run(["test", "-w", path], preexec_fn=become_user).returncode == 0


def verify_pipe(path, user):
    """Verifies the device of Patroni's driver "testing": a named pipe that a test reads."""
    if not stat.S_ISFIFO(os.stat(path).st_mode) or not can_write(user, path):
        raise Unusable("the driver \"testing\" needs a named pipe at %s that %s can write to" % (path, user))
    try:
        fd = os.open(path, os.O_WRONLY | os.O_NONBLOCK)
    except OSError:
        raise Unusable("no process reads the pipe %s, so Patroni would hang when it opens it" % path)
    os.write(fd, b"V")
    os.close(fd)
    return Device(path, "Patroni's test driver, not for production", [], "", set())


def watchdog_timeout(section, settings):
    """Returns the timeout that Patroni will request, and Patroni's loop_wait."""
    ttl = int(settings.get("ttl", 30))
    loop_wait = int(settings.get("loop_wait", 10))
    margin = section["safety_margin"]
    if not isinstance(margin, int) or (margin != -1 and margin < MIN_SAFETY_MARGIN):
        raise Unusable("Patroni's watchdog.safety_margin is %r, but must be at least %d (or -1)"
                       % (margin, MIN_SAFETY_MARGIN))
    timeout = ttl // 2 if margin == -1 else ttl - margin
    if timeout <= loop_wait:
        raise Unusable("the watchdog's timeout (%d s) must be longer than Patroni's loop_wait (%d s). "
                       "Raise ttl or lower loop_wait" % (timeout, loop_wait))
    return timeout, loop_wait


def verify_watchdog(member, settings, needed):
    """Returns the watchdog that Patroni can require, or raises Unusable. It changes no file."""
    section = dict(member.config.get("watchdog") or {})
    if is_off(section) and not needed:
        raise Unusable("the watchdog is turned off in %s" % member.path)
    section["mode"] = "required"
    section.setdefault("device", "/dev/watchdog")
    section.setdefault("safety_margin", MIN_SAFETY_MARGIN)
    path = section["device"]
    driver = section.get("driver", "default")
    timeout, loop_wait = watchdog_timeout(section, settings)
    if not os.path.exists(path):
        raise Unusable("%s does not exist. Load the driver of a hardware watchdog "
                       "(iTCO_wdt, sp5100_tco, ipmi_watchdog; i6300esb in a VM)" % path)
    if driver == "testing":
        return Watchdog(section, verify_pipe(path, member.user), timeout)
    if driver != "default" or device_number(path) is None:
        raise Unusable("Patroni's watchdog device (%s) or driver (%r) is invalid. Correct the watchdog section in %s"
                       % (path, driver, member.path))
    device = describe_device(path, device_number(path))
    require_unused(device)
    require_no_other_patroni(device, member.path, member.config)
    if member.unit:
        require_available_after_boot(device, member.unit)
    elif not can_write(member.user, path):
        raise Unusable("the user %s cannot open %s. Grant permanent access with a udev rule"
                       % (member.user, path))
    probe_device(device, timeout, loop_wait)
    return Watchdog(section, device, timeout)


def grant_device(changes, member, device):
    """Makes systemd load the driver and give the device to Patroni's user at every start."""
    # Unlike modules-load.d, modprobe also loads a driver that the distribution has blacklisted.
    lines = ["ExecStartPre=-+%s %s" % (shutil.which("modprobe") or "/sbin/modprobe", m) for m in device.modules]
    lines.append("ExecStartPre=-+%s %s %s" % (shutil.which("chown"), member.user, device.path))
    purpose = "Patroni cannot become primary without its watchdog."
    changes.write_drop_in(member.unit, "quorate-watchdog.conf", purpose, lines)


def with_watchdog(text, watchdog):
    """Returns the configuration with the verified watchdog and its tag. Without a watchdog it only
    removes the tag. The tag is a YAML alias, so it follows every later edit of the section."""
    tags = dict((yaml.safe_load(text) or {}).get("tags") or {})
    if watchdog is None and TAG not in tags:
        return text
    tags.pop(TAG, None)
    lines = yaml.safe_dump(tags, default_flow_style=False) if tags else ""
    text = without_sections(text, "tags")
    if watchdog:
        section = textwrap.indent(yaml.safe_dump(watchdog.section, default_flow_style=False), "  ")
        text = without_sections(text, "watchdog") + "watchdog: &%s\n%s" % (TAG, section)
        lines += "%s: *%s\n" % (TAG, TAG)
    return text + "tags:\n" + textwrap.indent(lines, "  ") if lines else text
