"""Clients with libpq. Each argument is a DSN; for each, one client connects again and again, and one keeps its session for as
long as that works. They print: time, number of the DSN's client, new or open, and the member that answered."""
import os, sys, threading, time
import psycopg2


def client(number, dsn, kind):
    db = None
    while True:
        began = time.time()
        try:
            db = db or psycopg2.connect(dsn + " dbname=postgres connect_timeout=2 sslmode=disable gssencmode=disable")
            db.autocommit = True
            with db.cursor() as c:
                c.execute("show cluster_name")
                os.write(1, f"{began} {number} {kind} {c.fetchone()[0]}\n".encode())
        except psycopg2.Error:
            db = None
        if kind == "new":
            db = None
        time.sleep(0.5)


for argument in sys.argv[1:]:
    for kind in "new", "open":
        threading.Thread(target=client, args=(*argument.split(" ", 1), kind)).start()
