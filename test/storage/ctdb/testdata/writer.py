"""Writes files through one public address, and prints the name of each acknowledged file.

A file contains its own name, which starts with the time at which the write began. The process exits
if a call hangs, and is then started again.
"""
import signal
import sys
import time

from samba import credentials
from samba.samba3 import libsmb_samba_internal as libsmb, param

address = sys.argv[1]
settings = param.get_context()
settings.load("/dev/null")
guest = credentials.Credentials()
guest.guess(settings)
guest.set_anonymous()
connection = None
while True:
    signal.alarm(8)
    name = f"{time.time_ns()}-{address}".replace(":", ".")
    try:
        connection = connection or libsmb.Conn(address, "files", settings, guest)
        connection.savefile(name, name.encode())
        print("acknowledged", name, flush=True)
    except Exception as error:
        print("failed", error, flush=True)
        connection = None
    time.sleep(0.5)
