# This part answers the health checks of load balancers while Patroni restarts. With the usual
# settings, HAProxy closes all sessions of a server after two seconds of failed checks, which is
# about the time that Patroni needs to start.

ROLE_PATHS = ("/primary", "/replica")
# /liveness is missing on purpose: Patroni 4 refuses to start if its own address answers there.
HEALTH_PATHS = ROLE_PATHS + ("/", "/master", "/leader", "/read-write", "/standby-leader", "/standby_leader",
                             "/read-only", "/sync", "/synchronous", "/read-only-sync", "/async", "/asynchronous",
                             "/quorum", "/read-only-quorum", "/health", "/readiness")
BYPASS_MARK = 0x51554F52  # The script's own requests have this mark, and always reach Patroni.
SO_MARK, IP_TRANSPARENT = 36, 19

# The rule diverts new connections without rewriting them, so a firewall still sees Patroni's port.
# It has no effect once the script's socket is closed, even if the script is killed.
DIVERT_RULE = """table inet %(table)s {
  chain prerouting {
    type filter hook prerouting priority -150;
    meta mark != %(mark)d fib daddr type local %(address)s tcp dport %(port)d tcp flags & (syn | ack) == syn \
      tproxy %(family)s to :%(to)d
  }
}
"""


def nft(*args, rules=""):
    try:
        result = subprocess.run(["nft"] + list(args), input=rules, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                                universal_newlines=True)
    except OSError:
        raise Failure("the program nft is not installed")
    if result.returncode != 0:
        raise Failure("nft failed: " + result.stdout.strip().split("\n")[0])


def is_dual_stack(member):
    """Reports whether Patroni accepts both IPv4 and IPv6 connections."""
    host = str(setting(member.config, "restapi", "listen")).rpartition(":")[0].strip("[]")
    return host in ("", "*", "::") and os.path.exists("/proc/net/if_inet6")


def divert_rule(member, to):
    host, port = rest_address(member)
    ip = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0][4][0]
    family = "ip6" if ":" in ip else "ip"
    address = "" if ipaddress.ip_address(ip).is_unspecified else "%s daddr %s" % (family, ip)
    return DIVERT_RULE % {"table": "quorate_adopt_%d" % port, "mark": BYPASS_MARK, "address": address, "port": port,
                          "family": "" if is_dual_stack(member) else family, "to": to}


def health_check_errors(member):
    try:
        nft("--check", "-f", "-", rules=divert_rule(member, 1))
    except Failure as err:
        return ["the script cannot use nftables (%s). It needs nftables to answer load balancer health checks while "
                "Patroni restarts. If those checks fail, load balancers may close client connections.\n"
                "  Install nftables, or add --allow-failed-health-checks to accept that risk" % err]
    return []


class HealthHandler(http.server.BaseHTTPRequestHandler):
    timeout = 5

    def setup(self):
        if self.server.tls:
            self.request.settimeout(self.timeout)
            self.request = self.server.tls.wrap_socket(self.request, server_side=True)
        super().setup()

    def do_GET(self):
        status = self.server.statuses.get(self.path.split("?")[0])
        if status:  # Any other request fails, as it would without the responder.
            self.send_response(status if os.path.exists("/proc/%d" % self.server.postmaster) else 503)
            self.send_header("Content-Length", "0")
            self.end_headers()

    do_HEAD = do_OPTIONS = do_GET

    def log_message(self, *args):
        pass


class HealthResponder(socketserver.ThreadingTCPServer):
    """Repeats Patroni's last status codes for as long as the same PostgreSQL process runs. The
    cluster is paused, so Patroni does not change any role in the meantime."""
    # Diverted connections occupy Patroni's port. Without this option, Patroni could not bind it.
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 128

    def __init__(self, member):
        self.member = member
        self.statuses = {path: request_patroni(member, path)[0] for path in HEALTH_PATHS}
        data_dir = os.path.join(member.program.cwd, setting(member.config, "postgresql", "data_dir"))
        self.postmaster = int(read_text(os.path.join(data_dir, "postmaster.pid")).split()[0])
        self.tls = None
        if setting(member.config, "restapi", "certfile"):
            self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            load_certificate(self.tls, member, "restapi")
        host, self.port = rest_address(member)
        self.address_family = socket.getaddrinfo(host, self.port, type=socket.SOCK_STREAM)[0][0]
        if is_dual_stack(member):
            self.address_family = socket.AF_INET6
        super().__init__(("", 0), HealthHandler)

    def server_bind(self):
        self.socket.setsockopt(socket.SOL_IP, IP_TRANSPARENT, 1)
        if is_dual_stack(self.member):
            self.socket.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        super().server_bind()

    def handle_error(self, request, client_address):
        pass  # Load balancers reset their connections as soon as they have the status.

    def __enter__(self):
        threading.Thread(target=self.serve_forever, daemon=True).start()
        nft("-f", "-", rules=divert_rule(self.member, self.server_address[1]))
        return self

    def __exit__(self, *exception):
        with contextlib.suppress(Failure):  # The rule has no effect after the script has exited.
            nft("delete", "table", "inet", "quorate_adopt_%d" % self.port)
        time.sleep(1)  # The checks that were already diverted still get their responses.
