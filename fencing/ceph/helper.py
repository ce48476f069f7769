"""Sends the commands of Quorate's fence driver to Ceph over one connection.

Each line of input and output is a JSON object. The first line of input has the login, and is
answered with the ID 0. Each further line is a request. Requests run concurrently.
"""
import errno
import json
import os
import signal
import sys
import threading
import time

try:
    import cephfs
    import rados
except ImportError:
    sys.exit(127)

output_lock = threading.Lock()


def respond(request_id, action, *args):
    try:
        code, output, message = action(*args)
    except Exception as error:
        code, output, message = getattr(error, "errno", None) or errno.EIO, b"", str(error)
    response = {"id": request_id, "code": abs(code), "output": output.decode(errors="replace"), "message": message}
    with output_lock:
        print(json.dumps(response), flush=True)


def connect():
    global cluster, connected_at
    timeout = str(login["timeout"])
    cluster = rados.Rados(name=login["user"], conffile="/dev/null", conf={
        "mon_host": login["monitors"], "key": login["secret"], "keyring": "/dev/null",
        "rados_mon_op_timeout": timeout, "rados_osd_op_timeout": timeout,
    })
    cluster.connect()
    connected_at = time.monotonic()
    return 0, b"", ""


def encode(words, **arguments):
    return json.dumps(dict(arguments, prefix=" ".join(words), format="json"))


def tell(daemon, command):
    kind, name = daemon.split(".", 1)
    if kind == "osd":
        return cluster.osd_command(int(name), command, b"")
    if kind == "mon":
        return cluster.mon_command(command, b"", target=name)
    filesystem = cephfs.LibCephFS(rados_inst=cluster)
    try:
        filesystem.init()
        return filesystem.mds_command(name, command, b"")
    finally:
        filesystem.shutdown()


def change_blocklist(deadline, operation, address, seconds=0):
    # A late removal could undo a later fence. The library resends a command until the process ends.
    remaining = connected_at + deadline - time.monotonic()
    if remaining <= 0:
        return errno.ETIMEDOUT, b"", "the request arrived after its deadline"
    timer = threading.Timer(remaining, os._exit, [errno.ETIMEDOUT])
    timer.start()
    try:
        command = encode(["osd", "blocklist"], blocklistop=operation, addr=address, expire=float(seconds))
        return cluster.mon_command(command, b"")
    finally:
        timer.cancel()


def execute(words, deadline):
    if words[0] == "tell":
        return tell(words[1], encode(words[2:]))
    if words[:2] == ["pg", "dump"]:
        return cluster.mgr_command(encode(words[:2], dumpcontents=words[2:]), b"")
    if words[:2] == ["osd", "blocklist"]:
        return change_blocklist(deadline, *words[2:])
    result = cluster.mon_command(encode(words), b"")
    if words == ["osd", "dump"] and result[0] == 0:
        cluster.wait_for_latest_osdmap()  # The library needs the addresses of restarted OSDs.
    return result


def start(*args):
    # The alarm ends an unused process, because sshd may not notice that the witness is gone.
    signal.alarm(6 * login["timeout"])
    threading.Thread(target=respond, args=args, daemon=True).start()


login = json.loads(sys.stdin.readline())
try:
    start(0, connect)
    for request in map(json.loads, sys.stdin):
        start(request["id"], execute, request["command"], request["deadline"])
finally:
    os._exit(0)
