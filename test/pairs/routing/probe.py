"""Runs PostgreSQL clients that use libpq. Each argument is a number, a space and a DSN.

For each DSN, one client ("new") reconnects for every query, and one client ("open") keeps its
session until it fails. Each successful query prints the time, the number of the DSN, the kind of
client, and the member that responded."""
import os, sys, threading, time
import psycopg2


def client(number, dsn, kind):
    db = None
    while True:
        started = time.time()
        try:
            db = db or psycopg2.connect(dsn + " dbname=postgres connect_timeout=2 sslmode=disable gssencmode=disable")
            db.autocommit = True
            with db.cursor() as c:
                c.execute("show cluster_name")
                os.write(1, f"{started} {number} {kind} {c.fetchone()[0]}\n".encode())
        except psycopg2.Error:
            db = None
        if kind == "new":
            db = None
        time.sleep(0.5)


for argument in sys.argv[1:]:
    for kind in "new", "open":
        threading.Thread(target=client, args=(*argument.split(" ", 1), kind)).start()
