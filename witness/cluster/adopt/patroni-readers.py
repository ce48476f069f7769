# This part finds the other programs that read the old DCS, and moves vip-manager to the witnesses.
# The cluster's keys expire in the old DCS one ttl after Patroni has left it. vip-manager then
# removes the virtual IP, and confd removes all servers from the load balancer.

DROP_IN = "quorate-witnesses.conf"
DEFAULT_DCS_PORTS = {"consul": 8500, "etcd": 2379, "etcd3": 2379, "zookeeper": 2181}
TEMPLATE_PROGRAMS = ("confd", "consul-template", "remco")
VIP_MANAGER_ALIASES = {"trigger-key": ["key"], "interface": ["iface"], "dcs-type": ["type", "endpoint_type"]}

Connection = collections.namedtuple("Connection", "local_port remote_ip remote_port inode")

# reads_dcs is false for a vip-manager that polls Patroni's REST API.
VIPManager = collections.namedtuple("VIPManager", "program ip interface reads_dcs")


def established_connections():
    def endpoint(text):
        words, port = text.split(":")
        ip = ipaddress.ip_address(b"".join(struct.pack("=I", int(word, 16)) for word in textwrap.wrap(words, 8)))
        return str(getattr(ip, "ipv4_mapped", None) or ip), int(port, 16)

    connections = []
    for table in glob.glob("/proc/net/tcp*"):
        for fields in map(str.split, read_text(table).splitlines()[1:]):
            if fields[3] == "01":
                connections.append(Connection(endpoint(fields[1])[1], *endpoint(fields[2]), inode=fields[9]))
    return connections


def socket_inodes(pid):
    inodes = set()
    for link in glob.glob("/proc/%d/fd/*" % pid):
        with contextlib.suppress(OSError):
            inodes.update(re.findall(r"^socket:\[(\d+)\]", os.readlink(link)))
    return inodes


def old_dcs_ports(config):
    ports = set()
    for name in dcs_names(config)[:1]:
        addresses = " ".join(str(setting(config, name, key, "")) for key in ("host", "hosts", "url", "proxy"))
        ports.update(int(port) for port in re.findall(r":(\d+)(?![\w:\]])", addresses))
        if not ports:
            ports.add(int(setting(config, name, "port", DEFAULT_DCS_PORTS.get(name, 0))))
    return ports


def connected_readers(member):
    """Returns a description of each client of the old DCS that this host can see, by its name.
    Clients on other hosts are visible only if a server of the old DCS runs on this host."""
    ports = old_dcs_ports(member.config)
    connections = [c for c in established_connections() if c.remote_ip not in H["witnesses"]]
    outgoing = {c.inode for c in connections if c.remote_port in ports}
    patronis = {program.pid for program in running_programs("patroni")}
    readers = {}
    for pid in set(local_pids()) - patronis:
        name = read_attribute("/proc/%d/comm" % pid)
        # etcd and Consul connect to their own ports, and vip-manager is checked separately.
        if name not in ("etcd", "consul", "vip-manager") and outgoing & socket_inodes(pid):
            readers[name] = "%s (process %d) is connected to the old DCS" % (name, pid)
    known = set(H["addresses"]) | {entry["local"] for entry in local_addresses()}
    for c in connections:
        if c.local_port in ports and c.remote_ip not in known:
            readers[c.remote_ip] = "a program on %s is connected to the old DCS on this host" % c.remote_ip
    return readers


def installed_programs(name):
    """Returns the instances of a program that run now or will run after a reboot."""
    return running_programs(name) + [program for program in stopped_programs(name) if is_enabled(program.unit)]


def reader_errors(member, ignored):
    readers = connected_readers(member)
    for name in TEMPLATE_PROGRAMS:
        for program in installed_programs(name):
            readers[name] = ("%s (%s) may build its list of database servers from the old DCS"
                             % (name, program.unit or "process %d" % program.pid))
    return ["%s. After Patroni switches to the witnesses, this program would find no members there.\n"
            "  Stop and disable the program until it can use the witnesses.\n"
            "  If it does not read the keys of cluster %s, add --ignore-reader %s instead" % (text, H["cluster"], name)
            for name, text in sorted(readers.items()) if name not in ignored]


def vip_manager_setting(program, name):
    """Returns a setting of vip-manager. Flags override variables, and variables override the file."""
    names = [name] + VIP_MANAGER_ALIASES.get(name, [])
    flags = {}
    for arg, following in zip(program.args, program.args[1:] + [""]):
        key, equals, value = arg.partition("=")
        flags[key] = value if equals else following
    values = [flags.get("--" + n) for n in names]
    values += [program.env.get("VIP_" + n.upper().replace("-", "_")) for n in names]
    path = "" if name == "config" else vip_manager_setting(program, "config")
    if path:
        config = yaml.safe_load(read_text(os.path.join(program.cwd, path))) or {}
        values += [config.get(n) for n in names]
    return next((str(value) for value in values if value), "")


def find_vip_managers(ignored):
    """Returns the vip-managers that depend on this cluster, and the errors of unreadable ones."""
    managers, errors = [], []
    for program in [] if "vip-manager" in ignored else installed_programs("vip-manager"):
        try:
            ip, interface, dcs, key = (vip_manager_setting(program, name)
                                       for name in ("ip", "interface", "dcs-type", "trigger-key"))
            manager = VIPManager(program, str(ipaddress.ip_address(ip)), interface, dcs != "patroni")
        except (OSError, yaml.YAMLError, AttributeError, ValueError) as err:
            errors.append("the script cannot read the configuration of vip-manager (%s): %s.\n"
                          "  Correct the configuration, or add --ignore-reader vip-manager to leave vip-manager "
                          "as it is" % (program.unit or program.pid, err))
            continue
        if not manager.reads_dcs or re.sub("/+", "/", "/" + key).startswith(H["prefix"]):
            managers.append(manager)
    return managers, errors


def exec_start_line(unit):
    """Returns the ExecStart line of a service as the operator wrote it, with its variables."""
    paths = [systemctl_show("FragmentPath", unit)] + systemctl_show("DropInPaths", unit).split()
    text = "\n".join(read_text(path) for path in paths if os.path.basename(path) != DROP_IN)
    return re.findall(r"(?m)^\s*ExecStart\s*=(.*)$", text.replace("\\\n", " "))[-1].strip()


def vip_manager_errors(member, manager):
    """Returns the reason why a vip-manager cannot be moved to the witnesses, if there is one."""
    program = manager.program
    command = unit_command(systemctl_show("ExecStart", program.unit)) if program.unit else []
    cause = ""
    if not manager.reads_dcs:
        return []
    if program.pid and not speaks_etcd3("/proc/%d/exe" % program.pid):
        cause = "the running vip-manager supports only the etcd v2 API. Upgrade it to version 2 or later first"
    elif not member.unit:
        cause = "--no-restart forbids restarting it. Reconfigure vip-manager manually (docs/reference/etcd.md)"
    elif arguments_of("vip-manager", command) is None:
        cause = "no systemd service starts it directly. Reconfigure vip-manager manually (docs/reference/etcd.md)"
    elif not speaks_etcd3(shutil.which(command[0]) or command[0]):
        cause = "%s supports only the etcd v2 API. Upgrade it to version 2 or later first" % command[0]
    elif program.user not in ("root", member.user):
        cause = ("its user %s cannot read Patroni's client certificate. Run vip-manager as root or as %s"
                 % (program.user, member.user))
    if not cause:
        return []
    return ["the script cannot point vip-manager at the witnesses, because %s.\n"
            "  If vip-manager stays on the old DCS, it will remove the virtual IP %s.\n"
            "  To continue anyway, add --ignore-reader vip-manager" % (cause, manager.ip)]


def speaks_etcd3(executable):
    """Looks for the name of a gRPC method, because builds from source report no version."""
    with open(executable, "rb") as f:
        return b"/etcdserverpb.KV/Range" in f.read()


def local_addresses():
    """Returns the addresses of this host, each with the keys local, prefixlen and interface."""
    text = subprocess.run(["ip", "-o", "address"], stdout=subprocess.PIPE, check=True).stdout.decode()
    return [{"interface": interface, "local": ip, "prefixlen": int(length)}
            for interface, ip, length in re.findall(r"(?m)^\d+: (\S+)\s+inet6? ([\w.:]+)/(\d+)", text)]


class VirtualIP:
    """Keeps a virtual IP on this host while Patroni and vip-manager restart.

    vip-manager removes its address when it starts, and many units also remove it when they stop. A
    second copy of the address, which vip-manager does not recognize, bridges that time. The cluster
    is paused, so no other host claims the address. The copy expires even if the script is killed."""

    def __init__(self, manager):
        self.manager = manager
        self.entry = next((entry for entry in local_addresses()
                           if (entry["local"], entry["interface"]) == (manager.ip, manager.interface)), None)
        self.copy = None

    def is_assigned(self):
        return self.entry in local_addresses()

    def hold(self, seconds):
        if not self.entry:
            return
        ip = ipaddress.ip_address(self.manager.ip)
        # An interface can have an IPv4 address twice if the prefix lengths differ.
        fits_interface = ip.version == 4 and self.entry["prefixlen"] != 32
        self.copy = ["%s/%d" % (ip, ip.max_prefixlen), "dev", self.manager.interface if fits_interface else "lo"]
        lifetime = ["valid_lft", str(seconds), "preferred_lft", str(seconds)]
        subprocess.run(["ip", "address", "replace"] + self.copy + lifetime, check=True)

    def release(self):
        """Removes the copy, unless the clients still depend on it."""
        if self.copy and self.is_assigned():
            subprocess.run(["ip", "address", "delete"] + self.copy)
        elif self.copy:
            say("Warning: vip-manager has not brought the virtual IP %s back up. The script added that address "
                "temporarily, and it expires in a few minutes.\n"
                "Fix vip-manager. Before you resume the cluster, remove the temporary address with "
                "`ip address delete %s`."
                % (self.manager.ip, " ".join(self.copy)), file=sys.stderr)

    def restart_manager(self):
        """Restarts vip-manager without its address. If the address returns, it has read the leader key."""
        systemctl("stop", self.manager.program.unit)
        if self.entry and self.is_assigned():
            subprocess.run(["ip", "address", "delete", "%(local)s/%(prefixlen)d" % self.entry, "dev",
                            self.manager.interface], check=True)
        systemctl("start", self.manager.program.unit)

    def check_assigned(self):
        if self.entry and not self.is_assigned():
            raise Pending("vip-manager has not brought the virtual IP %s back up" % self.manager.ip)

    def check_moved(self):
        unit = self.manager.program.unit
        inodes = socket_inodes(int(systemctl_show("MainPID", unit)))
        if not any(c.inode in inodes and c.remote_ip in H["witnesses"] for c in established_connections()):
            raise Pending("vip-manager has not connected to the witnesses. See `journalctl -u %s`" % unit)
        self.check_assigned()


def write_vip_manager_drop_in(changes, member, unit):
    """Appends flags to the command line. The last flag overrides all other sources of a setting."""
    directory = certificate_directory(member)
    flags = ["--dcs-type=etcd", "--dcs-endpoints=" + ",".join("https://" + host for host in H["endpoints"]),
             "--etcd-ca-file=%s/ca.pem" % directory, "--etcd-cert-file=%s/patroni.pem" % directory,
             "--etcd-key-file=%s/patroni.key" % directory, "--etcd-user=", "--etcd-password="]
    command = " \\\n  ".join([exec_start_line(unit)] + [shlex.quote(flag) for flag in flags])
    # vip-manager exits if a deprecated variable differs from its flag. Debian's unit uses them.
    unset = "UnsetEnvironment=VIP_ENDPOINT VIP_ENDPOINTS VIP_TYPE VIP_ENDPOINT_TYPE VIP_ETCD_USER VIP_ETCD_PASSWORD"
    changes.write_drop_in(unit, DROP_IN, "These flags make vip-manager use the witnesses.",
                          [unset, "ExecStart=", "ExecStart=" + command])
