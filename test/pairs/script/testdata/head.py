"""Simulates a storage server. While it is open, it appends each number that it receives to a file
that both hosts share."""
import os, socket, sys

disk, is_open = os.open(sys.argv[1], os.O_WRONLY | os.O_APPEND), False
listener = socket.create_server(("127.0.0.1", 7000))
while True:
    with listener.accept()[0] as client:
        try:
            line = client.makefile("rb").readline()
            if line in (b"open\n", b"close\n"):
                is_open = line == b"open\n"
            elif is_open and line.strip().isdigit():
                os.write(disk, line)
            client.sendall(b"open\n" if is_open else b"closed\n")
        except OSError:
            pass  # The client has disconnected.
