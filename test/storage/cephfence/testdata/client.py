"""Writes to Ceph until it is killed, or prints a digest of what is stored.

Usage: client.py write|read rbd|cephfs|rados USER
"""
import hashlib
import os
import sys
import threading
import time

import cephfs
import rados
import rbd

action, kind, user = sys.argv[1:]
cluster = rados.Rados(conffile="", rados_id=user, conf={"rbd_cache": "false"})
cluster.connect()

if kind == "rbd":
    # Each slot is a separate object, so that every OSD is the primary of some of them.
    slots = 12
    image = rbd.Image(cluster.open_ioctx("rbd"), "disk", read_only=action == "read")

    def write(slot, value):
        image.write(value, slot << 20)

    def read(slot):
        return image.read(slot << 20, 16)
elif kind == "rados":
    slots = 1
    pool = cluster.open_ioctx("single")

    def write(slot, value):
        pool.write_full("object", value)

    def read(slot):
        return pool.read("object")
else:
    # Slot 0 is file data, which goes to an OSD. Slot 1 is metadata, which goes to the MDS.
    slots = 2
    fs = cephfs.LibCephFS(rados_inst=cluster)
    fs.mount()
    file = fs.open("/file", os.O_RDONLY if action == "read" else os.O_CREAT | os.O_WRONLY | os.O_SYNC, 0o644)

    def write(slot, value):
        if slot == 0:
            fs.write(file, value, 0)
        else:
            fs.setxattr("/", "user.value", value, 0)

    def read(slot):
        return fs.read(file, 0, 16) if slot == 0 else fs.getxattr("/", "user.value")


def keep_writing(slot):
    while True:
        started = time.time_ns()
        try:
            write(slot, os.urandom(16))
            result = "ok"
        except (rados.Error, rbd.Error, cephfs.Error):
            result = "rejected"
        os.write(1, f"\n{result} {slot} {started}\n".encode())
        time.sleep(0.25)


if action == "write":
    for slot in range(slots):
        threading.Thread(target=keep_writing, args=(slot,)).start()
else:
    print(hashlib.sha256(b"".join(read(slot) for slot in range(slots))).hexdigest())
    if kind == "cephfs":
        fs.shutdown()
