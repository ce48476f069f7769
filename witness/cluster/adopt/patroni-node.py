"""Configures Patroni on this host to use the witnesses. Written by `witnessctl cluster adopt`.

Run it as root on one host after the other, the primary first. It is safe to run it again.
Pause a running cluster first, so that PostgreSQL keeps running while Patroni restarts.
If Patroni fails to register with the witnesses, the script restores the previous configuration.
The script contains the private keys of all members. Delete it when all hosts are done.

Exit codes: 0 done, 1 failed (the message says whether anything was changed), 2 wrong usage."""
import argparse, base64, collections, contextlib, copy, fcntl, functools, glob, http.client, http.server, ipaddress
import itertools, json, os, pwd, re, shlex, shutil, signal, socket, socketserver, ssl, stat, struct, subprocess, sys
import tempfile, textwrap, threading, time

try:
    import yaml
except ImportError:
    sys.exit("Nothing was changed: this Python has no PyYAML. Run the script with the Python that runs Patroni.")

# H holds the input from `witnessctl cluster adopt`. It describes the cluster and the witnesses, and
# contains the certificates of the members.
H = json.loads(@HANDOUT@)

# These are the errors of a server that is unreachable or sends an invalid response.
REQUEST_ERRORS = (OSError, ValueError, http.client.HTTPException)


class Failure(Exception):
    """A step has failed. The message has the cause."""


class Pending(Failure):
    """An expected result has not been observed yet."""


@PARTS@

def fold(text):
    """Limits the first line of a message to 100 characters, and indents the rest of that line."""
    width = 100
    first, *lines = text.split("\n")
    if len(first) <= width:
        return text
    summary, *details = re.split(r"(?<=\.) (?=[A-Z])", first, maxsplit=1)
    wrapped = textwrap.wrap(summary, width, subsequent_indent="  ... ", break_long_words=False, break_on_hyphens=False)
    return "\n".join(wrapped + ["  " + detail for detail in details] + lines)


def say(text, file=None):
    print(fold(text), file=file)


def exit_with_error(text):
    sys.exit(fold(text))


def stop(*errors):
    exit_with_error("%s: nothing was changed. Fix the following, and run the script again:%s"
                    % (os.uname()[1], "".join("\n- " + error + "." for error in errors)))


def wait_for(seconds, check):
    """Calls a function until it no longer raises Pending, and returns its result."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            return check()
        except Pending:
            if time.monotonic() > deadline:
                raise
        time.sleep(0.3)


def rest_address(member):
    host, _, port = str(setting(member.config, "restapi", "listen")).rpartition(":")
    return host.strip("[]*") or "0.0.0.0", int(port)


def load_certificate(context, member, section):
    certfile, keyfile = (setting(member.config, section, key) for key in ("certfile", "keyfile"))
    context.load_cert_chain(os.path.join(member.program.cwd, certfile),
                            keyfile and os.path.join(member.program.cwd, keyfile),
                            str(setting(member.config, section, "keyfile_password", "")))


def request_patroni(member, path):
    """Sends a GET request to the member's own REST API, and returns the status and the body."""
    host, port = rest_address(member)
    family, kind, _, _, address = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0]
    with contextlib.closing(http.client.HTTPConnection(host, port)) as connection:
        connection.sock = socket.socket(family, kind)
        with contextlib.suppress(PermissionError):  # Without this permission, there is no responder to bypass.
            connection.sock.setsockopt(socket.SOL_SOCKET, SO_MARK, BYPASS_MARK)
        connection.sock.settimeout(10)
        connection.sock.connect(address)
        if setting(member.config, "restapi", "certfile"):
            context = ssl._create_unverified_context()  # The server is this host, and no secret is sent.
            if setting(member.config, "restapi", "verify_client") == "required":
                load_certificate(context, member, "ctl" if setting(member.config, "ctl", "certfile") else "restapi")
            connection.sock = context.wrap_socket(connection.sock)
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read()


def query_patroni(member, path):
    return json.loads(request_patroni(member, path)[1].decode())


class Witnesses:
    """A client of the witnesses' etcd API that uses the member's certificate."""

    Key = collections.namedtuple("Key", "value revision lease")

    def __init__(self, member):
        files = H["files"][member.name]
        self.tls = ssl.create_default_context(cadata=files["ca.pem"])
        with tempfile.NamedTemporaryFile("w") as f:
            f.write(files["patroni.pem"] + files["patroni.key"])
            f.flush()
            self.tls.load_cert_chain(f.name)
        self.endpoints = list(H["endpoints"])

    def call(self, method, request):
        errors = []
        for endpoint in list(self.endpoints):
            try:
                with contextlib.closing(http.client.HTTPSConnection(endpoint, timeout=5, context=self.tls)) as c:
                    c.request("POST", "/v3/kv/" + method, json.dumps(request), {"Content-Type": "application/json"})
                    response = c.getresponse()
                    body = response.read().decode()
                if response.status == 200:
                    return json.loads(body)
                errors.append("%s: %s" % (endpoint, body.strip()))
            except REQUEST_ERRORS as err:
                errors.append("%s: %s" % (endpoint, err))
            self.endpoints.append(self.endpoints.pop(0))
        raise Pending("no witness accepts requests from this host (%s)" % "; ".join(errors))

    def keys(self):
        """Returns the cluster's keys by their names without the prefix."""
        response = self.call("range", {"key": encode(H["prefix"]), "range_end": encode(H["prefix"][:-1] + "0")})
        return {decode(kv["key"])[len(H["prefix"]):]:
                self.Key(decode(kv.get("value", "")), int(kv["mod_revision"]), kv.get("lease"))
                for kv in response.get("kvs", [])}

    def replace_settings(self, keys, settings):
        """Writes Patroni's dynamic configuration, unless it has changed since keys were read."""
        key = encode(H["prefix"] + "config")
        revision = keys["config"].revision if "config" in keys else 0
        response = self.call("txn", {
            "compare": [{"key": key, "target": "MOD", "mod_revision": revision}],
            "success": [{"request_put": {"key": key, "value": encode(json.dumps(settings))}}]})
        if not response.get("succeeded"):
            raise Pending("another program changed Patroni's dynamic configuration at the same time")


def encode(text):
    return base64.b64encode(text.encode()).decode()


def decode(text):
    return base64.b64decode(text).decode()


def write(path, text, mode, owner, group=None):
    """Replaces a file atomically."""
    if os.path.lexists(path + ".new"):
        os.remove(path + ".new")
    # The directory may belong to the database user, whose symbolic link must not redirect root.
    fd = os.open(path + ".new", os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
    with os.fdopen(fd, "w", encoding="utf-8", errors="surrogateescape") as f:
        f.write(text)
        shutil.chown(f.fileno(), owner, group)
        os.fchmod(f.fileno(), mode)
        f.flush()
        os.fsync(f.fileno())
    os.replace(path + ".new", path)


class Changes:
    """Makes changes on this host, and remembers how to undo each of them."""

    def __init__(self):
        self.undo_steps = []

    def write(self, path, text, mode, owner, group=None):
        if os.path.isfile(path) and not os.path.islink(path):
            before = os.stat(path)
            undo = functools.partial(write, path, read_text(path), before.st_mode & 0o777, before.st_uid, before.st_gid)
        else:
            undo = functools.partial(os.remove, path)
        write(path, text, mode, owner, group)
        self.undo_steps.append(undo)

    def make_directory(self, path, mode):
        if not os.path.lexists(path):
            os.mkdir(path, mode)
            self.undo_steps.append(functools.partial(os.rmdir, path))

    def write_drop_in(self, unit, name, purpose, lines):
        directory = "/etc/systemd/system/%s.d" % unit
        self.make_directory(directory, 0o755)
        header = ["# Written by `witnessctl cluster adopt`. " + purpose, "[Service]"]
        self.write(os.path.join(directory, name), "\n".join(header + lines) + "\n", 0o644, 0, 0)

    def undo(self):
        while self.undo_steps:
            self.undo_steps.pop()()


def dynamic_settings(member):
    """Returns Patroni's dynamic configuration: from a running Patroni, from the copy that Patroni
    keeps in the data directory, or, for a new cluster, from the bootstrap section."""
    if member.program.pid:
        with contextlib.suppress(*REQUEST_ERRORS):
            return query_patroni(member, "/config")
    try:
        data_dir = os.path.join(member.program.cwd, member.config["postgresql"]["data_dir"])
        return json.loads(read_text(os.path.join(data_dir, "patroni.dynamic.json")))
    except (OSError, ValueError, KeyError):
        return setting(member.config, "bootstrap", "dcs") or {}


def choose_watchdog(member):
    """Returns the verified watchdog, or None if the cluster can do without one."""
    needed = H["site_failover"] == "watchdog"
    if H["site_failover"] == "manual":
        return None
    try:
        return verify_watchdog(member, dynamic_settings(member), needed)
    except Unusable as err:
        if needed:
            stop("this host has no usable watchdog, and site failover needs one.\n  Reason: %s.\n"
                 "  If you cannot provide a watchdog, run `witnessctl cluster adopt` again with "
                 "`--site-failover sync` or `--site-failover manual`" % err)
        say("%s: this host has no usable watchdog, so a failover will not rely on one. The script continues.\n"
            "  Reason: %s." % (member.name, err))
        return None


def certificate_directory(member):
    return os.path.join(os.path.dirname(os.path.realpath(member.path)), "witnesses-" + H["cluster"])


def without_sections(text, pattern):
    """Removes the top-level keys that match a regular expression, and keeps all other lines. It also
    removes the marker for the end of the document, so that sections can be appended."""
    out, inside = [], False
    for line in text.splitlines(True):
        if re.match(r"[^\s#-]", line):
            inside = bool(re.match(r"[\"']?(%s)[\"']?\s*:|\.\.\.\s*$" % pattern, line))
        if not inside or line.startswith("#"):
            out.append(line)
    text = "".join(out)
    return text if text.endswith("\n") else text + "\n"


def render_config(member, watchdog):
    """Returns the new text of each configuration file. The files are edited as text to keep their
    comments, so the result is parsed again to make sure that only the intended sections differ."""
    def unedited_settings(config):
        others = {k: v for k, v in config.items() if not re.fullmatch(DCS_SECTIONS + "|watchdog|tags", str(k))}
        return others, {k: v for k, v in (config.get("tags") or {}).items() if k != TAG}

    section = H["section"].replace("@DIRECTORY@", certificate_directory(member))
    replaced = DCS_SECTIONS + "|watchdog" if watchdog else DCS_SECTIONS
    files = collections.OrderedDict()
    with contextlib.suppress(yaml.YAMLError):
        for path, text in member.files.items():
            if path == member.path:
                text = with_watchdog(without_sections(text, DCS_SECTIONS) + section, watchdog)
            elif re.search(replaced + "|" + TAG, text):
                text = without_sections(with_watchdog(text, None), replaced)
            files[path] = text if yaml.safe_load(text) else text + "{}\n"  # Patroni rejects an empty file.
        config = merge_files(files)
        has_only_witnesses = {name: config[name] for name in dcs_names(config)} == yaml.safe_load(section)
        if has_only_witnesses and unedited_settings(config) == unedited_settings(merge_files(member.files)):
            return files
    stop("the script cannot safely edit the YAML in %s. Write the top-level keys in block style, not inside {...}. "
         "Remove any anchors (&name) from the DCS, watchdog and tags sections" % member.source)


def write_certificates(changes, member):
    directory = certificate_directory(member)
    changes.make_directory(directory, 0o700)
    fd = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    shutil.chown(fd, member.user)
    os.close(fd)
    for name, text in H["files"][member.name].items():
        changes.write(os.path.join(directory, name), text, 0o600, member.user)


def write_config(changes, member, files):
    for link, text in files.items():
        if text == member.files[link]:
            continue
        path = os.path.realpath(link)
        before = os.stat(path)
        ownership = (before.st_mode & 0o777, before.st_uid, before.st_gid)
        if not os.path.lexists(path + ".before-witnesses"):
            changes.write(path + ".before-witnesses", member.files[link], *ownership)
        changes.write(path, text, *ownership)


def is_configured(member):
    """Reports whether the member's configuration already names the witnesses."""
    hosts = str(setting(member.config, "etcd3", "hosts"))
    return dcs_names(member.config) == ["etcd3"] and any(endpoint in hosts for endpoint in H["endpoints"])


def has_primary_role(state):
    return state.get("role") in ("master", "primary", "standby_leader")


class Adoption:
    """Moves one member and its vip-managers to the witnesses."""

    def __init__(self, member, args):
        self.member = member
        self.args = args
        self.changes = Changes()
        self.witnesses = None  # It stays None if the script only writes files for a stopped Patroni.
        self.keys = {}  # These are the cluster's keys at the witnesses before any change.
        self.state = {}  # This is the response to GET /patroni before any change, if Patroni runs.
        self.roles = []  # These are the status codes of ROLE_PATHS before any change.
        self.virtual_ips = []
        self.restarted_ips = []
        self.is_restarted = False

    def check(self):
        """Stops the script with all the reasons why the member cannot be adopted."""
        member, args = self.member, self.args
        errors = config_errors(member) + service_errors(member, args.no_restart)
        if member.program.pid:
            errors += self.check_patroni()
        if member.program.pid or member.unit:
            errors += self.check_witnesses()
        if not is_configured(member):
            errors += reader_errors(member, args.ignore_reader)
        managers, unreadable = find_vip_managers(args.ignore_reader)
        errors += unreadable
        for manager in managers:
            errors += vip_manager_errors(member, manager)
        if self.needs_responder():
            errors += health_check_errors(member)
        if errors:
            stop(*errors)
        self.virtual_ips = [VirtualIP(manager) for manager in managers]

    def print_warnings(self):
        member = self.member
        dependencies = systemctl_show("Requires,BindsTo,PartOf", member.unit).split() if member.unit else []
        for unit in sorted(set(dependencies)):
            if re.search("etcd|consul|zookeeper", unit):
                say("Warning: %s depends on %s, so stopping the old DCS would stop Patroni too. "
                    "Remove that dependency before you retire the old DCS." % (member.unit, unit))
        if is_configured(member) or not has_primary_role(self.state):
            return
        settings = dynamic_settings(member)
        if is_true(settings.get("synchronous_mode")) and not is_true(settings.get("synchronous_mode_strict")):
            say("Warning: replication will be asynchronous while only the primary uses the witnesses. It becomes "
                "synchronous again after you run this script on a standby. "
                "To keep it synchronous, turn on synchronous_mode_strict first.")

    def check_patroni(self):
        try:
            self.state = query_patroni(self.member, "/patroni")
            self.roles = self.query_roles()
        except REQUEST_ERRORS as err:
            return ["Patroni is running, but its REST API does not respond (%s). If the API requires a client "
                    "certificate, set ctl.certfile and ctl.keyfile" % err]
        if self.state.get("pause") or self.args.check:
            return []
        return ["the cluster is not paused, so restarting Patroni would also stop PostgreSQL. "
                "Run `patronictl -c %s pause --wait`" % self.member.source]

    def check_witnesses(self):
        self.witnesses = Witnesses(self.member)
        try:
            self.keys = wait_for(5, self.witnesses.keys)
        except Pending as err:
            return ["%s. Check the network and `witnessctl status`" % err]
        if not self.state or self.args.check:
            return []
        leader = self.keys["leader"].value if "leader" in self.keys else ""
        if has_primary_role(self.state) and leader not in ("", self.member.name):
            return ["this member runs as a primary, but the witnesses have %s as the leader. Find out which "
                    "member is the real primary" % leader]
        if not has_primary_role(self.state) and not leader:
            return ["this member is a standby, and the witnesses have no leader key for its cluster. "
                    "Run the script on the primary first"]
        return []

    def query_roles(self):
        return [request_patroni(self.member, path)[0] for path in ROLE_PATHS]

    def needs_responder(self):
        is_serving = self.state.get("state") == "running"
        return is_serving and self.member.unit and not self.args.allow_failed_health_checks

    def write_files(self, files, watchdog):
        member = self.member
        write_certificates(self.changes, member)
        write_config(self.changes, member, files)
        if not member.unit:
            return
        if watchdog and watchdog.device.numbers:
            grant_device(self.changes, member, watchdog.device)
        variables = dcs_variables(unit_environment(member.unit))
        if variables:
            unset = systemctl_show("UnsetEnvironment", member.unit).split() + variables
            self.changes.write_drop_in(member.unit, DROP_IN, "It unsets the variables for the old DCS.",
                                       ["UnsetEnvironment=" + " ".join(unset)])
        for vip in self.virtual_ips:
            if vip.manager.reads_dcs:
                write_vip_manager_drop_in(self.changes, member, vip.manager.program.unit)
        systemctl("daemon-reload")

    def copy_settings(self):
        """Gives the witnesses the dynamic configuration before the primary arrives. It includes the
        pause, so the witnesses do not fence a primary that returns to the old DCS in a rollback."""
        if has_primary_role(self.state) and not is_configured(self.member):
            self.witnesses.replace_settings(self.keys, dict(dynamic_settings(self.member), pause=True))

    def check_responding(self):
        """Returns Patroni's state if it runs and reports the same role as before."""
        unit = self.member.unit
        if systemctl_show("ActiveState", unit) in ("failed", "inactive"):
            raise Failure("Patroni has exited. See `journalctl -u %s`" % unit)
        try:
            state = query_patroni(self.member, "/patroni")
            roles = self.query_roles()
        except REQUEST_ERRORS as err:
            raise Pending("Patroni's REST API does not respond (%s). See `journalctl -u %s`" % (err, unit))
        if state.get("watchdog_failed"):
            raise Failure("Patroni cannot open its watchdog. Check the permissions of the device")
        if any(before == 200 and now != 200 for before, now in zip(self.roles, roles)):
            raise Pending("Patroni does not report the same role as before the restart. "
                          "See `journalctl -u %s`" % unit)
        return state

    def check_registered(self):
        """Returns Patroni's state and the cluster's keys if the restarted Patroni has written them."""
        name = self.member.name
        state = self.check_responding()
        keys = self.witnesses.keys()
        own = keys.get("members/" + name)
        previous = self.keys.get("members/" + name)
        if not own or (previous and own.lease == previous.lease):
            raise Pending("%s has not registered at the witnesses. See `journalctl -u %s`" % (name, self.member.unit))
        expects_running = self.state.get("state", "running") == "running"
        if expects_running and json.loads(own.value).get("state") not in ("running", "creating replica"):
            raise Pending("PostgreSQL is not running. See `journalctl -u %s`" % self.member.unit)
        if "leader" not in keys or "config" not in keys:
            raise Pending("Patroni has not written its leader and config keys to the witnesses. "
                          "See `witnessctl cluster explain %s`" % H["cluster"])
        if has_primary_role(state) and keys["leader"].lease != own.lease:
            raise Pending("%s is a primary, but has not acquired the leader key at the witnesses" % name)
        return state, keys

    def restart(self):
        """Restarts Patroni and then vip-manager, and waits until each is seen to use the witnesses."""
        unit = self.member.unit
        if not self.member.program.pid and not is_enabled(unit):
            systemctl("enable", unit)
            self.changes.undo_steps.append(functools.partial(systemctl, "disable", unit))
        self.is_restarted = True
        systemctl("restart", unit)
        result = wait_for(self.args.timeout, self.check_registered)
        for vip in self.virtual_ips:
            if vip.manager.reads_dcs and vip.manager.program.pid:
                self.restarted_ips.append(vip)
                vip.restart_manager()
                wait_for(self.args.timeout, vip.check_moved)
            wait_for(self.args.timeout, vip.check_assigned)
        return result

    def roll_back(self):
        """Restores the files and the services, and returns a description of the result."""
        unit = self.member.unit
        self.changes.undo()
        if unit:
            systemctl("daemon-reload")
        if not self.is_restarted:
            return "The previous configuration was restored, and Patroni was not restarted."
        if not self.member.program.pid:
            systemctl("stop", unit)
            return "The previous configuration was restored, and Patroni is stopped again."
        with contextlib.suppress(Failure):  # A service that crashed repeatedly has hit its start limit.
            systemctl("reset-failed", unit, *(vip.manager.program.unit for vip in self.restarted_ips))
        systemctl("restart", unit)
        for vip in self.restarted_ips:
            vip.restart_manager()
        wait_for(self.args.timeout, self.check_returned)
        return ("The previous configuration was restored, and Patroni is running again.\n"
                "The cluster is still paused, so it cannot fail over. Fix the cause and run the script again.\n"
                "Do not resume the cluster until all members use the same DCS.")

    def check_returned(self):
        if not self.check_responding().get("dcs_last_seen"):
            raise Pending("Patroni has not reconnected to its previous DCS")
        for vip in self.virtual_ips:
            vip.check_assigned()

    def run(self, files, watchdog):
        """Makes all changes or none. Returns Patroni's state and the keys, which are empty with --no-restart."""
        with contextlib.ExitStack() as protections:
            try:
                self.protect_clients(protections)
                self.copy_settings()
                self.write_files(files, watchdog)
                return self.restart() if self.member.unit else ({}, {})
            except (Exception, KeyboardInterrupt) as err:
                cause = str(err) or "the script was interrupted"
            try:
                outcome = self.roll_back()
            except (Failure, OSError, subprocess.CalledProcessError) as err:
                outcome = "THE ROLLBACK FAILED TOO: %s. Keep the cluster paused until Patroni works again." % err
        exit_with_error("%s was not switched to the witnesses. Cause: %s.\n%s" % (self.member.name, cause, outcome))

    def protect_clients(self, protections):
        for vip in self.virtual_ips if self.member.unit else []:
            vip.hold(4 * self.args.timeout + 120)  # This outlasts the waits of a failed run and its rollback.
            protections.callback(vip.release)
        if self.needs_responder():
            protections.enter_context(HealthResponder(self.member))

    def report(self, state, keys):
        started = self.state.get("postmaster_start_time")
        kept_running = started and started == state.get("postmaster_start_time")
        members = sorted(key[len("members/"):] for key in keys if key.startswith("members/"))
        say("%s uses the witnesses%s. Leader: %s. Members: %s." % (
            self.member.name, ", and PostgreSQL kept running" if kept_running else "", keys["leader"].value,
            ", ".join(members)))
        if started and not kept_running:
            say("Warning: PostgreSQL was restarted together with %s." % self.member.unit)
        for vip in self.virtual_ips:
            if vip in self.restarted_ips:
                kept = ", and this host kept the virtual IP %s" % vip.manager.ip if vip.entry else ""
                say("%s uses the witnesses%s." % (vip.manager.program.unit, kept))
            elif vip.manager.reads_dcs:
                say("%s is not running. It will use the witnesses when it starts." % vip.manager.program.unit)
        remaining = [name for name in H["members"] if name not in members]
        if remaining:
            say("Next, run the script on each remaining member: %s." % ", ".join(remaining))

    def report_check(self):
        member = self.member
        if is_configured(member) and "members/" + member.name in self.keys:
            say("%s passed the checks and already uses the witnesses. Nothing was changed." % member.name)
            return
        units = [member.unit] + [vip.manager.program.unit for vip in self.virtual_ips if vip.manager.reads_dcs]
        say("%s passed the checks. Nothing was changed. The script will edit %s and restart %s."
            % (member.name, member.source, " and ".join(units) or "no service"))


def is_true(value):
    return str(value).lower() in ("true", "on", "yes", "1", "quorum")


def missing_settings(member, settings):
    """Returns the settings to turn on. One that an operator has turned off is only reported."""
    rewind = (settings.get("postgresql") or {}).get("use_pg_rewind")
    rewind = (member.config.get("postgresql") or {}).get("use_pg_rewind", rewind)
    missing = []
    for name, value, impact in (
            ("failsafe_mode", settings.get("failsafe_mode"), "the primary stops if it loses all witnesses"),
            ("postgresql.use_pg_rewind", rewind, "a former primary may be unable to rejoin")):
        if value is None:
            missing.append(name)
        elif not is_true(value):
            say("Warning: %s is turned off, so %s. The script did not change this setting." % (name, impact))
    if H["site_failover"] == "sync" and not is_true(settings.get("synchronous_mode")):
        if H["enable_sync"]:
            missing.append("synchronous_mode")
        else:
            say("Warning: synchronous_mode is off in the running cluster, so a site failure may need a manual "
                "failover. To turn it on, run `witnessctl cluster adopt` again with `--site-failover sync`, "
                "and run the new script.")
    return missing


def enable_settings(member, witnesses, keys):
    """Turns on the missing settings at the witnesses. With --no-restart, it prints the command."""
    settings = json.loads(keys["config"].value) if keys else dynamic_settings(member)
    missing = missing_settings(member, settings)
    if not missing:
        return
    command = "patronictl -c %s edit-config --force --quiet" % member.source
    command += "".join(" -s %s=true" % name for name in missing)
    if not member.unit:
        say("After Patroni has started, turn on the missing settings with:\n  %s" % command)
        return

    def update():
        current = witnesses.keys()
        updated = json.loads(current["config"].value)
        for name in missing:
            section, _, key = name.rpartition(".")
            merge(updated, {section: {key: True}} if section else {key: True})
        witnesses.replace_settings(current, updated)

    try:
        wait_for(15, update)
    except Pending as err:
        exit_with_error("%s uses the witnesses, but the script could not turn on %s.\nCause: %s.\nRun: %s"
                        % (member.name, ", ".join(missing), err, command))
    say("Turned on for the cluster: %s." % ", ".join(missing))


def parse_arguments():
    parser = argparse.ArgumentParser(prog="python3 %s.py" % H["cluster"], description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("files", nargs="*", metavar="PATH", help="Patroni's configuration file or directory (default: detected)")
    add("--check", action="store_true",
        help="run the checks and change nothing; the cluster need not be paused")
    add("--no-restart", action="store_true", help="only write the files, for hosts without systemd")
    add("--user", default="postgres",
        help="the OS user that runs Patroni; used only with --no-restart while Patroni is stopped (default: postgres)")
    add("--ignore-reader", action="append", default=[], metavar="NAME",
        help="continue even if NAME, which is a program or an IP address, reads the old DCS; can be repeated")
    add("--allow-failed-health-checks", action="store_true",
        help="let load balancer health checks fail while Patroni restarts; clients may be disconnected")
    add("--timeout", type=int, default=90, metavar="SECONDS",
        help="how long to wait for each restarted service before rolling back (default: 90)")
    return parser.parse_args()


def main():
    args = parse_arguments()
    try:
        member = find_member(args)
        adoption = Adoption(member, args)
        adoption.check()
        adoption.print_warnings()
        # Patroni may have its watchdog open until it is paused, so --check cannot test the device.
        watchdog = None if args.check else choose_watchdog(member)
        files = render_config(member, watchdog)
    except (Failure, OSError) as err:
        stop(str(err))
    if args.check:
        adoption.report_check()
        return

    signal.signal(signal.SIGHUP, signal.SIG_IGN)  # A broken SSH connection must not leave the work half done.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    state, keys = adoption.run(files, watchdog)
    if member.unit:
        adoption.report(state, keys)
    else:
        say("%s is configured for the witnesses. Restart Patroni now, and confirm the result with "
            "`witnessctl cluster show %s`." % (member.name, H["cluster"]))
    if watchdog:
        say("The watchdog is verified, and Patroni is configured to require it. Device: %s (%s), timeout %d s."
            % (watchdog.device.path, watchdog.device.identity, watchdog.timeout))
    enable_settings(member, adoption.witnesses, keys)


if __name__ == "__main__":
    main()
