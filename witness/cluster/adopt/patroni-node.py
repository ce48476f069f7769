"""Has the Patroni of this host use the witnesses. `witnessctl cluster adopt` wrote it
for the members of one cluster. Run it as root, on one host after the other, the primary
first; twice does no harm. It holds the key that opens the keys of the cluster: delete it
when all hosts are done.

A running Patroni has to be paused: then PostgreSQL runs on while its Patroni starts anew.
What does not fit is said before anything is changed."""
import glob, json, os, re, shutil, ssl, subprocess, sys, time, urllib.request

H = json.loads(@HANDOUT@)
# Patroni takes the first of several stores, by the alphabet, and says nothing of the others.
STORES = re.compile(r"(consul|etcd3?|exhibitor|kubernetes|raft|zookeeper)\s*:")


def stop(text):
    sys.exit("%s: %s; nothing is changed" % (os.uname()[1], text))


def top(text, key):
    """Returns a value from the first level of a YAML file."""
    found = re.search(r"(?m)^%s\s*:\s*[\"']?([^\s\"'#]+)" % key, text)
    return found.group(1) if found else ""


def find():
    """Returns the configuration file of a member, and the member's name."""
    files = sys.argv[1:] or sorted(glob.glob("/etc/patroni/*.y*ml"))
    for path in files:
        with open(path) as f:
            text = f.read()
        if top(text, "scope") == H["scope"] and top(text, "name") in H["members"]:
            return path, text, top(text, "name")
    stop("no member of %s in %s: give its configuration file, `python3 - FILE < %s.py`" % (H["scope"], ", ".join(files) or "/etc/patroni", H["scope"]))


def without_stores(text):
    out, inside = [], False
    for line in text.splitlines(True):
        if re.match(r"[^\s#-]", line):
            inside = bool(STORES.match(line))
        if not inside:
            out.append(line)
    text = "".join(out)
    return text if text.endswith("\n") else text + "\n"


def overriding(environment, files):
    """Returns the variables that name a store to Patroni, which go before its file, each with its place."""
    texts = [("the unit", environment.replace(" ", "\n"))]
    for path in re.findall(r"(?m)^-?(/\S+)", files):
        if os.path.exists(path):
            with open(path) as f:
                texts.append((path, f.read()))
    return ["%s in %s" % (v, place) for place, text in texts
            for v in re.findall(r"(?m)^\s*(?:export\s+)?[\"']?(PATRONI_(?:CONSUL|ETCD3?|EXHIBITOR|KUBERNETES|RAFT|ZOOKEEPER)_\w+)=", text)]


def patroni(path):
    """Asks this member's own REST API."""
    trust = ssl._create_unverified_context()  # it is this host, and no secret is sent
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=trust))
    try:
        return json.loads(direct.open(H["members"][name] + path, timeout=5).read().decode())
    except urllib.error.HTTPError as err:  # 503 is an answer, too
        return json.loads(err.read().decode())


def write(path, text, mode):
    """Writes a file as a whole, for the owner of Patroni's configuration or postgres."""
    if os.path.lexists(path + ".new"):
        os.remove(path + ".new")
    # The folder may be theirs: a link in it must not lead root elsewhere.
    with os.fdopen(os.open(path + ".new", os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "w") as f:
        f.write(text)
        shutil.chown(f.fileno(), owner, group)
    os.replace(path + ".new", path)


config, old, name = find()
instance = os.path.basename(config).rsplit(".", 1)[0]
unit = "patroni" if instance == "config" else "patroni@" + instance
said = subprocess.run(["systemctl", "show", "-p", "User,LoadState,ActiveState", unit], stdout=subprocess.PIPE, check=True).stdout.decode()
service = dict(line.split("=", 1) for line in said.splitlines())
if service["LoadState"] != "loaded":
    stop("there is no service %s for %s" % (unit, config))
show = lambda what: subprocess.run(["systemctl", "show", "--value", "-p", what, unit], stdout=subprocess.PIPE, check=True).stdout.decode()
variables = overriding(show("Environment"), show("EnvironmentFiles"))
if variables:
    stop("Patroni's environment names the old store, and goes before its file: take out %s (`systemctl edit --full %s` for the unit), `systemctl daemon-reload`, and run this again" % (", ".join(variables), unit))
started = None
try:
    state = patroni("/patroni")
    started = state.get("postmaster_start_time")
    if not state.get("pause"):
        stop("pause the cluster first, or PostgreSQL stops with its Patroni: `patronictl -c %s pause --wait`" % config)
except OSError as err:
    if service["ActiveState"] == "active":
        stop("its Patroni runs, and does not answer at %s: %s" % (H["members"][name], err))

owner, group = service.get("User") or "root", None
folder = os.path.join(os.path.dirname(config), "witnesses-" + H["scope"])
if not os.path.lexists(folder):
    os.mkdir(folder, 0o700)
inside = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
shutil.chown(inside, owner)
os.close(inside)
for file, text in H["files"].items():
    write(os.path.join(folder, file), text, 0o600)
if not os.path.lexists(config + ".before-witnesses"):
    shutil.copy2(config, config + ".before-witnesses")
before = os.stat(config)
owner, group = before.st_uid, before.st_gid
write(config, without_stores(old) + H["section"].replace("@FOLDER@", folder), before.st_mode & 0o777)

subprocess.run(["systemctl", "enable", "--quiet", unit], check=True)
subprocess.run(["systemctl", "restart", unit], check=True)
for _ in range(300):
    time.sleep(1)
    try:
        state = patroni("/patroni")
        members = patroni("/cluster")["members"]
    except (OSError, ValueError, KeyError):
        continue
    if state.get("state") == "running" and any(m["role"].endswith("leader") for m in members) and any(m["name"] == name for m in members):
        ran = ", and PostgreSQL ran on" if started and started == state.get("postmaster_start_time") else ""
        print("%s uses the witnesses%s. Members there: %s" % (name, ran, ", ".join(m["name"] + " (" + m["role"] + ")" for m in members)))
        sys.exit(0)
sys.exit("%s: its Patroni does not take part yet: `journalctl -u %s` says why. The old configuration is %s.before-witnesses" % (name, unit, config))
