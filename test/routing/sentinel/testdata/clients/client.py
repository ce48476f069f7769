"""Increments the key redis-py on the primary until it is killed. The argument is a JSON file with the settings."""

import json
import sys
import time

import redis

with open(sys.argv[1]) as file:
    settings = json.load(file)
options = {"socket_timeout": 2}
if "ca" in settings:
    options.update(ssl=True, ssl_ca_data=settings["ca"])
login = {"username": settings.get("user"), "password": settings.get("password")}
addresses = [(host, int(port)) for host, port in (address.split(":") for address in settings["sentinels"])]
sentinel = redis.Sentinel(addresses, sentinel_kwargs=options | login, **options)
command = sentinel.slave_for("mymaster").get if settings.get("reads_replica") else sentinel.master_for("mymaster").incr
while True:
    try:
        command("redis-py")
    except redis.RedisError as error:
        print(time.strftime("%X"), repr(error), file=sys.stderr)
    time.sleep(0.02)
