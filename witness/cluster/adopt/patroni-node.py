"""Configures the Patroni of this host to use the witnesses. Written by `witnessctl cluster adopt`.

Run it as root on one host after the other, the primary first. It is safe to run it again.
Pause a running cluster first, so that PostgreSQL keeps running while Patroni restarts.
The script contains the private keys of all members. Delete it when all hosts are done.

Exit codes: 0 done, 1 failed (the message says whether anything was changed), 2 wrong usage."""
import argparse, collections, fcntl, glob, json, os, pwd, re, shutil, signal, ssl, stat, struct
import subprocess, sys, textwrap, time, urllib.request

try:
    import yaml
except ImportError:
    sys.exit("Nothing was changed: this Python has no PyYAML. Run the script with the Python that runs Patroni.")

H = json.loads(@HANDOUT@)
# Of several stores, Patroni silently uses the first in alphabetical order.
STORES = "consul|etcd3?|exhibitor|kubernetes|raft|zookeeper"

# unit is Patroni's systemd service, or "" with --no-restart.
Member = collections.namedtuple("Member", "name path text config unit user")

@WATCHDOG@

def stop(text):
    sys.exit("%s: nothing was changed: %s" % (os.uname()[1], text))


def systemctl_show(name, *unit):
    command = ["systemctl", "show", "--value", "-p", name] + list(unit)
    return subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout.decode().strip()


def find_member(args):
    """Finds the configuration file of the member that runs on this host."""
    paths = args.files or sorted(glob.glob("/etc/patroni/*.y*ml"))
    for path in paths:
        with open(path) as f:
            text = f.read()
        try:
            config = yaml.safe_load(text)
            is_member = str(config["scope"]) == H["scope"] and str(config["name"]) in H["members"]
        except (yaml.YAMLError, KeyError, TypeError):
            continue
        if is_member:
            path = os.path.abspath(path)
            unit = "" if args.no_restart else find_unit(path)
            user = (systemctl_show("User", unit) or "root") if unit else args.user
            return Member(str(config["name"]), path, text, config, unit, user)
    stop("no member of %s is configured in %s. Name its configuration file: `python3 - FILE < %s.py`"
         % (H["scope"], ", ".join(paths) or "/etc/patroni", H["scope"]))


def find_unit(path):
    instance = os.path.basename(path).rsplit(".", 1)[0]
    unit = "patroni" if instance == "config" else "patroni@" + instance
    if not shutil.which("systemctl") or systemctl_show("LoadState", unit) != "loaded":
        stop("there is no systemd service %s for %s. Use --no-restart and restart Patroni yourself" % (unit, path))
    variables = overriding(systemctl_show("Environment", unit), systemctl_show("EnvironmentFiles", unit))
    if variables:
        stop("Patroni's environment names the old store and overrides its file. Remove %s (for the unit: "
             "`systemctl edit --full %s`), run `systemctl daemon-reload` and try again" % (", ".join(variables), unit))
    return unit


def without_sections(text, pattern):
    """Removes the top-level keys that match a regular expression, and keeps all other lines."""
    out, inside = [], False
    for line in text.splitlines(True):
        if re.match(r"[^\s#-]", line):
            inside = bool(re.match(r"(%s)\s*:" % pattern, line))
        if not inside or line.startswith("#"):
            out.append(line)
    text = "".join(out)
    return text if text.endswith("\n") else text + "\n"


def overriding(environment, files):
    """Returns the environment variables that name a store to Patroni, each with its place."""
    texts = [("the unit", environment.replace(" ", "\n"))]
    for path in re.findall(r"(?m)^-?(/\S+)", files):
        if os.path.exists(path):
            with open(path) as f:
                texts.append((path, f.read()))
    variable = r"(?m)^\s*(?:export\s+)?[\"']?(PATRONI_(?:%s)_\w+)=" % STORES.upper()
    return ["%s in %s" % (v, place) for place, text in texts for v in re.findall(variable, text)]


def query_patroni(member, path):
    """Queries the member's own REST API."""
    trust = ssl._create_unverified_context()  # The server is this host, and no secret is sent.
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=trust))
    try:
        return json.loads(direct.open(H["members"][member.name] + path, timeout=5).read().decode())
    except urllib.error.HTTPError as err:  # A standby reports its state with status 503.
        return json.loads(err.read().decode())


def write(path, text, mode, owner, group=None):
    """Replaces a file atomically."""
    if os.path.lexists(path + ".new"):
        os.remove(path + ".new")
    # The directory may belong to the database user, whose symbolic link must not redirect root.
    with os.fdopen(os.open(path + ".new", os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "w") as f:
        f.write(text)
        shutil.chown(f.fileno(), owner, group)
        f.flush()
        os.fsync(f.fileno())
    os.replace(path + ".new", path)


def require_paused(member):
    """Returns the start time of PostgreSQL if Patroni is running, which it may only do while paused."""
    try:
        state = query_patroni(member, "/patroni")
    except OSError as err:
        if member.unit and systemctl_show("ActiveState", member.unit) == "active":
            stop("Patroni is running but does not respond at %s: %s" % (H["members"][member.name], err))
        return None
    if not state.get("pause"):
        stop("pause the cluster first, or PostgreSQL stops with Patroni: `patronictl -c %s pause --wait`" % member.path)
    return state.get("postmaster_start_time")


def dynamic_settings(member):
    """Returns Patroni's dynamic configuration: from a running Patroni, from the copy that Patroni
    keeps in the data directory, or, for a new cluster, from the bootstrap section."""
    try:
        return query_patroni(member, "/config")
    except (OSError, ValueError):
        pass
    try:
        with open(os.path.join(member.config["postgresql"]["data_dir"], "patroni.dynamic.json")) as f:
            return json.load(f)
    except (OSError, ValueError, KeyError):
        return (member.config.get("bootstrap") or {}).get("dcs") or {}


def choose_watchdog(member):
    """Returns the verified watchdog, or None if the cluster can do without one."""
    needed = H["site_failover"] == "watchdog"
    if H["site_failover"] == "manual":
        return None
    try:
        return verify_watchdog(member, dynamic_settings(member), needed)
    except Unusable as err:
        if needed:
            stop("site failover needs a watchdog, and this host has no usable one.\n%s.\n"
                 "Or run `witnessctl cluster adopt` again with another --site-failover." % err)
        print("%s: the watchdog will not be used as evidence: %s." % (member.name, err))
        return None


def certificate_directory(member):
    return os.path.join(os.path.dirname(member.path), "witnesses-" + H["scope"])


def render_config(member, watchdog):
    """Returns the new configuration file. The file is edited as text to keep its comments, so the
    result is parsed again to make sure that only the intended sections have changed."""
    def untouched(config):
        return {key: value for key, value in config.items() if not re.fullmatch(STORES + "|watchdog|tags", str(key))}

    try:
        section = H["section"].replace("@FOLDER@", certificate_directory(member))
        text = without_sections(member.text, STORES) + section
        text = with_watchdog(text, watchdog)
        if untouched(yaml.safe_load(text)) == untouched(member.config):
            return text
    except yaml.YAMLError:
        pass
    stop("%s cannot be edited safely. Write its top-level keys in block style, without anchors in the sections "
         "for the store, watchdog and tags" % member.path)


def write_certificates(member):
    directory = certificate_directory(member)
    if not os.path.lexists(directory):
        os.mkdir(directory, 0o700)
    fd = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    shutil.chown(fd, member.user)
    os.close(fd)
    for name, text in H["files"][member.name].items():
        write(os.path.join(directory, name), text, 0o600, member.user)


def write_config(member, text):
    before = os.stat(member.path)
    for path, content in ((member.path + ".before-witnesses", member.text), (member.path, text)):
        if path == member.path or not os.path.lexists(path):
            write(path, content, before.st_mode & 0o777, before.st_uid, before.st_gid)


def restart_patroni(member):
    """Restarts Patroni and waits until it has joined. Returns its state and the list of members."""
    subprocess.run(["systemctl", "enable", "--quiet", member.unit], check=True)
    subprocess.run(["systemctl", "restart", member.unit], check=True)
    for _ in range(300):
        time.sleep(1)
        try:
            state = query_patroni(member, "/patroni")
            if state.get("watchdog_failed"):
                return state, []
            members = query_patroni(member, "/cluster")["members"]
            query_patroni(member, "/config")  # The primary publishes it shortly after the leader key.
        except (OSError, ValueError, KeyError):
            continue
        has_leader = any(m["role"].endswith("leader") for m in members)
        if state.get("state") == "running" and has_leader and any(m["name"] == member.name for m in members):
            return state, members
    sys.exit("%s has not joined the cluster. See `journalctl -u %s`. The old configuration is %s.before-witnesses"
             % (member.name, member.unit, member.path))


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
            print("Warning: %s is turned off, so %s. It was left unchanged." % (name, impact))
    if H["site_failover"] == "sync" and not is_true(settings.get("synchronous_mode")):
        if H["enable_sync"]:
            missing.append("synchronous_mode")
        else:
            print("Warning: synchronous_mode is off in the running cluster, so site failover may be manual. "
                  "Run `witnessctl cluster adopt` again with --site-failover.")
    return missing


def enable_settings(member):
    missing = missing_settings(member, dynamic_settings(member))
    if not missing:
        return
    command = ["patronictl", "-c", member.path, "edit-config", "--force", "--quiet"]
    for name in missing:
        command += ["-s", name + "=true"]
    if not member.unit:
        print("When Patroni is running, run: %s" % " ".join(command))
        return
    command[0] = shutil.which("patronictl") or os.path.join(os.path.dirname(sys.executable), "patronictl")
    try:
        subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, check=True)
    except (OSError, subprocess.CalledProcessError):
        sys.exit("%s uses the witnesses, but Patroni's settings are incomplete. Run: %s"
                 % (member.name, " ".join(command)))
    print("Turned on for the cluster: %s." % ", ".join(missing))


def parse_arguments():
    parser = argparse.ArgumentParser(prog="python3 %s.py" % H["scope"], description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("files", nargs="*", metavar="FILE", help="Patroni's configuration (default: /etc/patroni/*.yml)")
    parser.add_argument("--no-restart", action="store_true", help="only write the files, for hosts without systemd")
    parser.add_argument("--user", default="postgres", help="with --no-restart, Patroni's user (default: postgres)")
    return parser.parse_args()


def main():
    member = find_member(parse_arguments())
    started = require_paused(member)
    watchdog = choose_watchdog(member)
    text = render_config(member, watchdog)

    write_certificates(member)
    if watchdog and watchdog.device.numbers and member.unit:
        grant_device(member, watchdog.device)
    write_config(member, text)
    if member.unit:
        state, members = restart_patroni(member)
        if state.get("watchdog_failed"):
            write_config(member, render_config(member, None))
            subprocess.run(["systemctl", "restart", member.unit], check=True)
            sys.exit("%s: Patroni cannot open its watchdog, so the previous watchdog settings were restored. "
                     "Check the permissions of the device and `journalctl -u %s`." % (member.name, member.unit))
        ran_on = ", and PostgreSQL kept running" if started and started == state.get("postmaster_start_time") else ""
        print("%s uses the witnesses%s. Members: %s."
              % (member.name, ran_on, ", ".join("%s (%s)" % (m["name"], m["role"]) for m in members)))
    else:
        print("%s is configured for the witnesses. Restart Patroni now." % member.name)
    if watchdog:
        print("The watchdog is verified and required: %s (%s), timeout %d s."
              % (watchdog.device.path, watchdog.device.identity, watchdog.timeout))
    enable_settings(member)


if __name__ == "__main__":
    main()
