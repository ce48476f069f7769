# This part finds the Patroni of this host and reads its configuration by the rules of
# patroni/config.py. It changes nothing.

# Of several DCS sections, Patroni silently uses the first in alphabetical order.
DCS_SECTIONS = "consul|etcd3?|exhibitor|kubernetes|raft|zookeeper"

# A Program is a running process, or a stopped systemd service with pid 0. args are the arguments
# after the program's name. unit is "" unless the process is the main process of a service.
Program = collections.namedtuple("Program", "pid args env cwd unit user")

# source is the file or directory that Patroni is started with. files maps each file of the source
# to its text, and path is the file that receives the new settings. unit is "" with --no-restart.
Member = collections.namedtuple("Member", "name source path files config program unit user")


def has_systemd():
    return os.path.isdir("/run/systemd/system")


def systemctl(*args):
    result = subprocess.run(["systemctl"] + list(args), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                            stderr=subprocess.PIPE, universal_newlines=True)
    if result.returncode != 0:
        raise Failure("`systemctl %s` failed: %s" % (" ".join(args), result.stderr.strip()))
    return result.stdout.strip()


def systemctl_show(name, *unit):
    return systemctl("show", "--value", "-p", name, *unit)


def read_text(path):
    with open(path, encoding="utf-8", errors="surrogateescape") as f:
        return f.read()


def arguments_of(name, argv):
    """Returns the arguments if a command line runs the named program, and None otherwise. The
    program may be run by Python, as a script or as a module."""
    if argv and re.match(r"(platform-)?python", os.path.basename(argv[0])):
        argv = list(itertools.dropwhile(lambda arg: arg.startswith("-"), argv[1:]))
    if argv and re.fullmatch(name + r"(\.py)?", os.path.basename(argv[0])):
        return argv[1:]
    return None


def local_pids():
    """Returns the processes of this host, without those of containers."""
    def is_local(pid):
        try:
            return all(os.readlink("/proc/%d/ns/%s" % (pid, kind)) == os.readlink("/proc/self/ns/" + kind)
                       for kind in ("pid", "net"))
        except OSError:
            return False

    return [int(name) for name in os.listdir("/proc") if name.isdigit() and is_local(int(name))]


def unit_of(pid):
    """Returns the service whose main process has this ID, or "". Restarting any other service would
    leave the process running, or would stop unrelated programs."""
    if not has_systemd():
        return ""
    units = set(re.findall(r"/([^/\n]+\.service)\b", read_text("/proc/%d/cgroup" % pid)))
    return next((unit for unit in sorted(units) if systemctl_show("MainPID", unit) == str(pid)), "")


def running_programs(name):
    found, parents = [], {}
    for pid in local_pids():
        try:
            args = arguments_of(name, read_text("/proc/%d/cmdline" % pid).rstrip("\0").split("\0"))
            if args is None:
                continue
            status = read_text("/proc/%d/status" % pid)
            env = dict(v.split("=", 1) for v in read_text("/proc/%d/environ" % pid).split("\0") if "=" in v)
            user = pwd.getpwuid(int(re.search(r"(?m)^Uid:\s+(\d+)", status).group(1))).pw_name
            parents[pid] = int(re.search(r"(?m)^PPid:\s+(\d+)", status).group(1))
            found.append(Program(pid, args, env, os.readlink("/proc/%d/cwd" % pid), unit_of(pid), user))
        except (OSError, KeyError):
            continue  # The process has exited, or its user does not exist on this host.
    return [program for program in found if parents[program.pid] not in parents]


def unit_environment(unit):
    """Returns the variables that systemd will give to a service at its next start."""
    env = dict(v.split("=", 1) for v in shlex.split(systemctl_show("Environment", unit)) if "=" in v)
    for pattern in re.findall(r"(?m)^(/.*) \(ignore_errors", systemctl_show("EnvironmentFiles", unit)):
        for path in sorted(glob.glob(pattern)):
            for name, value in re.findall(r"(?m)^[ \t]*(\w+)[ \t]*=(.*)$", read_text(path)):
                env[name] = value.strip().strip("\"'")
    for name in systemctl_show("UnsetEnvironment", unit).split():
        env.pop(name, None)
    return env


def unit_command(exec_start):
    """Returns the command line in the ExecStart property of a service."""
    match = re.search(r"argv\[\]=(.*?) ; ignore_errors", exec_start)
    return match.group(1).split() if match else []


@functools.lru_cache()
def stopped_services():
    """Returns the name and the command line of each service that is not running."""
    if not has_systemd():
        return []
    listed = systemctl("list-unit-files", "--type=service", "--no-legend") + "\n"
    listed += systemctl("list-units", "--type=service", "--all", "--no-legend", "--plain")
    units = set(re.findall(r"(?m)^\s*(\S*[^@\s]\.service)\s", listed))
    # Debian's template has one instance for each file, and systemd does not list unused instances.
    units |= {"patroni@%s.service" % os.path.basename(path)[:-4] for path in glob.glob("/etc/patroni/*.yml")}
    services = {}
    for block in systemctl("show", "-p", "Id,MainPID,ExecStart", "--", *sorted(units)).split("\n\n"):
        properties = dict(line.split("=", 1) for line in block.splitlines() if "=" in line)
        if properties.get("MainPID") == "0":
            services[properties["Id"]] = unit_command(properties.get("ExecStart", ""))
    return sorted(services.items())


def stopped_programs(name):
    found = []
    for unit, argv in stopped_services():
        args = arguments_of(name, argv)
        if args is None:
            continue
        env = unit_environment(unit)
        args = [re.sub(r"\$\{?(\w+)\}?", lambda match: env.get(match.group(1), ""), arg) for arg in args]
        cwd = systemctl_show("WorkingDirectory", unit).lstrip("!") or "/"
        found.append(Program(0, args, env, cwd, unit, systemctl_show("User", unit) or "root"))
    return found


def is_enabled(unit):
    return systemctl_show("UnitFileState", unit) == "enabled"


def merge(config, patch):
    """Merges as Patroni does: mappings are merged recursively, and null removes a key."""
    for key, value in patch.items():
        if value is None:
            config.pop(key, None)
        elif isinstance(value, dict) and isinstance(config.get(key), dict):
            merge(config[key], value)
        else:
            config[key] = copy.deepcopy(value)
    return config


def read_source(source):
    """Returns the texts of a configuration file or directory, in the order of their precedence."""
    paths = [source] if source else []
    if os.path.isdir(source):
        paths = [os.path.join(source, name) for name in sorted(os.listdir(source)) if name.endswith((".yml", ".yaml"))]
    return collections.OrderedDict((path, read_text(path)) for path in paths if os.path.isfile(path))


def merge_files(files):
    return functools.reduce(merge, (yaml.safe_load(text) or {} for text in files.values()), {})


def environment_config(env):
    """Returns the settings in PATRONI_* variables, which override the files."""
    config = {}
    for variable, value in env.items():
        match = re.fullmatch(r"PATRONI_([A-Z0-9]+)(?:_(\w+))?", variable)
        if not match or not value:
            continue
        section, key = match.group(1).lower(), (match.group(2) or "").lower()
        if not key and section in ("name", "namespace", "scope"):
            config[section] = value
        elif key and re.fullmatch(DCS_SECTIONS + "|restapi|ctl|postgresql|citus", section):
            config.setdefault(section, {})[key] = value
    return config


def setting(config, section, key, default=None):
    return (config.get(section) or {}).get(key, default)


def as_member(program):
    """Returns the member that a Patroni runs, or None if its configuration cannot be read."""
    paths = [arg for arg in program.args if not arg.startswith("-")]
    source = os.path.normpath(os.path.join(program.cwd, paths[0])) if paths else ""
    try:
        files = read_source(source)
        if files or not program.env.get("PATRONI_CONFIGURATION"):
            config = merge(merge_files(files), environment_config(program.env))
        else:
            config = dict(yaml.safe_load(program.env["PATRONI_CONFIGURATION"]))
        name = config.get("name") or setting(config, "postgresql", "name")
        with_dcs = [path for path, text in files.items() if dcs_names(yaml.safe_load(text) or {})]
    except (OSError, yaml.YAMLError, AttributeError, TypeError, ValueError):
        return None
    path = (with_dcs or list(files) or [""])[-1]
    return Member(str(name), source, path, files, config, program, program.unit, program.user)


def dcs_names(config):
    return sorted(key for key in config if re.fullmatch(DCS_SECTIONS, str(key)))


def dcs_variables(env):
    return sorted(name for name in env if re.fullmatch(r"PATRONI_(%s)_\w+" % DCS_SECTIONS.upper(), name))


def key_prefix(config):
    return re.sub("/+", "/", "/%s/%s/" % (config.get("namespace", "service"), config["scope"]))


def matching_members(programs, sources):
    members = [member for member in map(as_member, programs) if member]
    members = [m for m in members if m.name in H["members"] and str(m.config.get("scope")) == H["scope"]]
    wanted = set(map(os.path.realpath, sources))
    return [m for m in members if not wanted or os.path.realpath(m.source) in wanted]


def find_member(args):
    """Returns the member of this host. A running Patroni takes precedence over a stopped service."""
    members = matching_members(running_programs("patroni"), args.files)
    if not members and args.no_restart:
        sources = args.files or sorted(glob.glob("/etc/patroni/*.y*ml"))
        members = matching_members([Program(0, [path], {}, os.getcwd(), "", args.user) for path in sources], [])
    elif not members:
        members = matching_members(stopped_programs("patroni"), args.files)
        members = [m for m in members if is_enabled(m.unit)] or members
        # On Debian, patroni.service and patroni@config.service both run /etc/patroni/config.yml.
        plain = {m.source for m in members if "@" not in m.unit}
        members = [m for m in members if "@" not in m.unit or m.source not in plain]
    if not members:
        stop("no Patroni process or systemd service for cluster %s was found on this host. The script looked for "
             "these members: %s. If Patroni is stopped and has no service, run the script with --no-restart and the "
             "path of Patroni's configuration. If Patroni runs in a container, configure it manually "
             "(docs/guides/patroni.md)" % (H["scope"], ", ".join(H["members"])))
    if len(members) > 1:
        choices = ", ".join("%s (%s)" % (m.source, m.unit or "no service") for m in members)
        stop("this host has several Patroni configurations for cluster %s. They are %s. Pass the path of the right "
             "one to the script, or enable only one of these services" % (H["scope"], choices))
    return members[0]._replace(unit="") if args.no_restart else members[0]


def config_errors(member):
    """Returns the reasons why a member's configuration cannot be adopted."""
    errors = []
    if not member.files:
        errors.append("Patroni has no configuration file that the script can edit. Move Patroni's settings from "
                      "environment variables to a file, or set the PATRONI_ETCD3_* variables manually "
                      "(docs/guides/patroni.md)")
    if setting(member.config, "citus", "group") is not None:
        errors.append("this member belongs to a Citus cluster, which the script does not support. Configure each "
                      "Citus group manually (docs/guides/patroni.md)")
    if key_prefix(member.config) != H["prefix"]:
        errors.append("Patroni uses the DCS path %s, but the witnesses expect %s. Run `witnessctl cluster "
                      "remove %s`, and adopt the cluster again with --namespace %s"
                      % (key_prefix(member.config), H["prefix"], H["cluster"],
                         member.config.get("namespace", "service")))
    if "kubernetes" in member.config:
        errors.append("Patroni uses Kubernetes as its DCS, which is not supported. With the witnesses as the DCS, "
                      "the Kubernetes Services would no longer follow the primary")
    if is_true(setting(member.config, "consul", "register_service")):
        errors.append("Patroni registers a service in Consul. That service disappears when Patroni leaves Consul. "
                      "Give its clients another way to find the database, then turn off consul.register_service")
    for path in member.files:
        # A symbolic link that the database user owns must not make root edit another user's file.
        if os.lstat(path).st_uid not in (0, os.stat(path).st_uid):
            errors.append("the symbolic link %s and its target have different owners. Give both the same owner" % path)
    return errors


def service_errors(member, no_restart):
    """Returns the reasons why a restart would not move Patroni, or would stop PostgreSQL."""
    if not member.unit and not no_restart:
        return ["Patroni (process %d) is not the main process of a systemd service. Add --no-restart, and restart "
                "Patroni yourself" % member.program.pid]
    errors = []
    variables = dcs_variables(member.program.env)
    if member.unit and arguments_of("patroni", unit_command(systemctl_show("ExecStart", member.unit))) is not None:
        variables = []  # Only systemd sets the variables, so a drop-in can unset them.
    elif member.unit:
        variables = sorted(set(variables) - set(unit_environment(member.unit)))
    if variables:
        errors.append("the program that starts Patroni sets %s in the environment. That would override the new "
                      "configuration. Move each setting from the environment to %s. Then pause the cluster and "
                      "restart Patroni"
                      % (", ".join(variables), member.path))
    if member.unit and member.program.pid:
        errors += restart_errors(member.unit)
    return errors + start_time_errors(member)


def start_time_errors(member):
    """Returns an error if a new Patroni process would not recognize the running PostgreSQL.

    Patroni requires the start time in postmaster.pid to be within 3 s of the start time of the
    process (patroni/postgresql/postmaster.py). Linux derives the latter from the current clock, so a
    clock step changes it. A running Patroni does not repeat the comparison."""
    data_dir = os.path.join(member.program.cwd, str(setting(member.config, "postgresql", "data_dir", "")))
    try:
        lines = read_text(os.path.join(data_dir, "postmaster.pid")).splitlines()
        pid, recorded = int(lines[0]), int(lines[2])
        if not os.path.samefile("/proc/%d/cwd" % pid, data_dir):
            return []  # Another program has reused the process ID.
        start_ticks = int(read_text("/proc/%d/stat" % pid).rpartition(")")[2].split()[19])  # See proc(5).
    except (OSError, ValueError, IndexError):
        return []  # PostgreSQL is not running.
    boot_time = int(re.search(r"(?m)^btime (\d+)", read_text("/proc/stat")).group(1))
    difference = abs(boot_time + start_ticks / os.sysconf("SC_CLK_TCK") - recorded)
    if not recorded or difference <= 3:
        return []
    return ["the start time in postmaster.pid is off by %.1f s, because the clock was changed or PostgreSQL started "
            "slowly. After a restart, Patroni would not recognize the running PostgreSQL.\n"
            "  Restart PostgreSQL first. This disconnects its clients.\n"
            "  If Patroni shows this member as running, run `patronictl -c %s restart %s %s`.\n"
            "  Otherwise, run `pg_ctl restart -D %s` as the user %s"
            % (difference, member.source, H["scope"], member.name, data_dir, member.user)]


def restart_errors(unit):
    """Returns the ways in which a restart of Patroni's service would disconnect clients."""
    errors = []
    if systemctl_show("KillMode", unit) != "process":
        errors.append("%s does not have KillMode=process, so restarting it would stop PostgreSQL. "
                      "Set KillMode=process with `systemctl edit %s`" % (unit, unit))
    if "pg_ctl" in systemctl_show("ExecStop,ExecStopPost", unit):
        errors.append("%s runs pg_ctl in ExecStop or ExecStopPost, so restarting it would stop PostgreSQL. "
                      "Remove that command. You can put it back after this script has succeeded" % unit)
    for other in sorted(set(systemctl_show("RequiredBy,BoundBy,ConsistsOf", unit).split())):
        # The script keeps the virtual IP assigned while vip-manager restarts.
        is_harmless = not other.endswith(".service") or "vip-manager" in systemctl_show("ExecStart", other)
        if not is_harmless and systemctl_show("ActiveState", other) == "active":
            errors.append("%s depends on %s, so restarting Patroni would restart %s too. In %s, replace Requires, "
                          "BindsTo or PartOf with Wants. You can undo that after this script has succeeded"
                          % (other, unit, other, other))
    return errors
