# Runs aiosmtpd with STARTTLS on one port and implicit TLS on another. It parses each email, and
# appends the result to a file.
import email, email.policy, signal, ssl, sys
from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult

pem, out, starttls, implicit = sys.argv[1:]
tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
tls.load_cert_chain(pem)


class Mailbox:
    async def handle_RCPT(self, server, session, envelope, address, options):
        if session.host_name == "a.org":
            return "550 you are not a.org"
        if address.startswith("gone@"):
            return "550 no such user"
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, server, session, envelope):
        m = email.message_from_bytes(envelope.content, policy=email.policy.strict)
        with open(out, "a", encoding="utf-8") as f:
            print(session.host_name, envelope.rcpt_tos, m["Bcc"], m["References"], m["Subject"], m.get_content(), file=f)
        return "250 OK"


def login(server, session, envelope, mechanism, data):
    return AuthResult(success=data.password == b"right", handled=False)


common = dict(hostname="127.0.0.1", authenticator=login, ready_timeout=60)
Controller(Mailbox(), port=int(starttls), tls_context=tls, require_starttls=True, auth_required=True, **common).start()
Controller(Mailbox(), port=int(implicit), ssl_context=tls, auth_require_tls=False, auth_exclude_mechanism=["PLAIN"], **common).start()
signal.pause()
