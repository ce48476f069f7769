package send

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/http"
	"net/mail"
	"net/smtp"
	"net/textproto"
	"net/url"
	"strings"
	"time"

	"quorate/fencing"
	"quorate/witness/recovery/webhook"
	"quorate/witness/words"
)

// mailer hands messages to an SMTP server: RFC 5321, with TLS as in RFC 3207 or RFC 8314, and PLAIN of RFC 4616.
type mailer struct {
	client *webhook.Client // for its login and its trust
	dial   Dial
	server *url.URL
	clear  bool
	from   *mail.Address
	to     []*mail.Address
}

func openMail(o *opening) []target {
	s := &mailer{client: &o.client, dial: o.dial}
	var address, from, to string
	o.read(fencing.Fields{"url": &address, "from": &from, "to": &to, "user": &o.client.User, "password": &o.client.Password, "cleartext": &s.clear})
	var err error
	if s.server, err = url.Parse(address); err != nil || s.server.Scheme != "smtp" && s.server.Scheme != "smtps" || s.server.Hostname() == "" || s.server.User != nil {
		o.Add("url: is needed, as smtp://HOST:PORT for STARTTLS or smtps://HOST:PORT for TLS from the start, without a user")
	}
	if s.from, err = mail.ParseAddress(from); err != nil {
		o.Add("from: is needed, as quorate@example.org or Quorate <quorate@example.org>")
	}
	if s.to, err = mail.ParseAddressList(to); err != nil || len(s.to) == 0 {
		o.Add("to: is needed, as addresses with commas between them")
	}
	if (o.client.User == "") != (o.client.Password == "") {
		o.Add("give user and password, or neither")
	}
	if s.clear && (o.client.User != "" || strings.HasPrefix(address, "smtps:")) {
		o.Add("cleartext: is for a relay at smtp:// that asks for no password")
	}
	return []target{s}
}

func (s *mailer) probe(ctx context.Context) error { return s.session(ctx, nil) }

func (s *mailer) send(ctx context.Context, m *message) error { return s.session(ctx, m) }

// session sends a message, or without one goes as far as the recipients. One that is refused keeps no other from an alert.
func (s *mailer) session(ctx context.Context, m *message) error {
	host, implicit := s.server.Hostname(), s.server.Scheme == "smtps"
	conn, err := s.dial(ctx, "tcp", net.JoinHostPort(host, cmp.Or(s.server.Port(), words.Either(implicit, "465", "587"))))
	if err != nil {
		return webhook.Unreached(s.server.Host, err)
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })() // net/smtp has no time limit
	c, err := smtp.NewClient(words.Either[net.Conn](implicit, tls.Client(conn, tlsFor(s.client, host)), conn), host)
	if err != nil {
		return s.failure("the connection", err)
	}
	if err := c.Hello(s.domain()); err != nil {
		return s.failure("the greeting", err)
	}
	if !implicit && !s.clear {
		if err := c.StartTLS(tlsFor(s.client, host)); err != nil {
			return s.failure("STARTTLS (see the setting cleartext)", err)
		}
	}
	if s.client.User != "" {
		if err := c.Auth(smtp.PlainAuth("", s.client.User, s.client.Password, host)); err != nil {
			return s.failure("the login by PLAIN", err)
		}
	}
	if err := c.Mail(s.from.Address); err != nil {
		return s.failure("the sender", err)
	}
	refused := 0
	for _, to := range s.to {
		if err := c.Rcpt(to.Address); err != nil {
			if refused++; m == nil || m.stage().Kind == testKind || refused == len(s.to) {
				return s.failure("the recipient "+to.Address, err)
			}
		}
	}
	if m != nil {
		w, err := c.Data()
		if err == nil {
			_, err = w.Write(s.compose(m, time.Now()))
			err = cmp.Or(err, w.Close())
		}
		if err != nil {
			return s.failure("the message", err)
		}
	}
	_ = c.Quit() // it has taken the message
	return nil
}

// failure leaves out the server's words: they may repeat a login.
func (s *mailer) failure(what string, err error) error {
	if reply, ok := errors.AsType[*textproto.Error](err); ok {
		f := &webhook.Failure{Text: fmt.Sprintf("%s refused %s with %d; its log may say why", s.server.Host, what, reply.Code), Final: reply.Code >= 500}
		if f.Final && what == "the message" {
			f.Status = http.StatusBadRequest // see refused: the next may pass
		}
		return f
	}
	return webhook.Unreached(s.server.Host, err)
}

func (s *mailer) domain() string { return s.from.Address[strings.LastIndex(s.from.Address, "@")+1:] }

// compose returns a message as in RFC 5322. All of one alert refer to the same, and so form a thread.
func (s *mailer) compose(m *message, now time.Time) []byte {
	id := func(key string) string {
		sum := sha256.Sum256([]byte(key))
		return fmt.Sprintf("<%x@%s>", sum[:16], s.domain())
	}
	var to []string
	for _, a := range s.to {
		to = append(to, a.String())
	}
	title := strings.ReplaceAll(clip(m.title, 250), "=?", "= ?") // a name must not pass for an encoded word
	var out strings.Builder
	for _, header := range [][2]string{
		{"From", s.from.String()},
		{"To", strings.Join(to, ",\r\n ")},
		{"Subject", strings.ReplaceAll(mime.QEncoding.Encode("utf-8", title), "?= =?", "?=\r\n =?")},
		{"Date", now.UTC().Format(time.RFC1123Z)},
		{"Message-ID", id("notice " + m.id)},
		{"In-Reply-To", id(m.key)},
		{"References", id(m.key)},
		{"Auto-Submitted", "auto-generated"}, // RFC 3834
		{"MIME-Version", "1.0"},
		{"Content-Type", "text/plain; charset=utf-8"},
		{"Content-Transfer-Encoding", "quoted-printable"},
	} {
		fmt.Fprintf(&out, "%s: %s\r\n", header[0], header[1])
	}
	out.WriteString("\r\n")
	body := quotedprintable.NewWriter(&out)
	fmt.Fprintf(body, "%s\n\n%s\n", m.body, m.links())
	_ = body.Close() // into memory
	return []byte(out.String())
}
