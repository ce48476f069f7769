witnesses: [https://10.0.1.11:8080, https://10.0.2.11:8080, https://10.0.3.11:8080]
ca: /etc/quorate/ca.pem
cert: /etc/quorate/cache-a.pem
key: /etc/quorate/cache-a.key
watchdog: /dev/watchdog0
leases:
  - name: cache
    member: a
    redis:
      socket: /run/redis/redis-server.sock
      start: [systemctl, start, redis-server]
      password_file: /etc/quorate/redis.password
