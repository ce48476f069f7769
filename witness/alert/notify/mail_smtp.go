package notify

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/mail"
	"net/netip"
	"net/textproto"
	"os"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/wneessen/go-mail/smtp"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/recovery/webhook"
)

// Time limits of an SMTP session. The first two are from RFC 5321, section 4.5.3.2.
const (
	smtpReplyTimeout   = 5 * time.Minute  // smtpReplyTimeout applies to the greeting and to each command.
	smtpDataTimeout    = 10 * time.Minute // smtpDataTimeout applies to the reply to the end of the message.
	smtpQuitTimeout    = 2 * time.Second
	smtpSessionTimeout = 30 * time.Minute
)

// smtpSession is one connection to the mail server. It uses the SMTP client of go-mail directly,
// because gomail.Client sends nothing to anyone if one recipient is rejected.
type smtpSession struct {
	*mailer
	conn net.Conn
	smtp *smtp.Client
}

// runTransaction sends a message, and returns the recipients that the server rejected. It returns
// an error if no recipient received the message. A test message requires all recipients, and so
// does a nil message, which ends the session before DATA.
func (s *mailer) runTransaction(
	ctx context.Context, m *message, recipients []*mail.Address,
) (map[*mail.Address]*webhook.Failure, error) {
	port := "587"
	if s.server.Scheme == "smtps" {
		port = "465"
	}
	conn, err := s.dial(ctx, "tcp", net.JoinHostPort(s.server.Hostname(), cmp.Or(s.server.Port(), port)))
	if err != nil {
		return nil, webhook.ConnectionFailure(s.server.Host, err)
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()

	session := &smtpSession{mailer: s, conn: conn}
	if f := session.start(); f != nil {
		return nil, f
	}
	defer session.quit()
	rejected := map[*mail.Address]*webhook.Failure{}
	var failures []*webhook.Failure
	for _, to := range recipients {
		addRecipient := func() error { return session.smtp.Rcpt(smtpPath(to)) }
		if f := session.runExchange("the recipient "+to.Address, addRecipient); f != nil {
			rejected[to] = f
			failures = append(failures, f)
		}
	}
	needsAll := m == nil || m.currentStage().Kind == testKind
	if len(failures) == len(recipients) || needsAll && len(failures) > 0 {
		return nil, joinFailures(failures)
	}
	if m == nil {
		return nil, nil
	}
	if f := session.runExchange("the message", func() error { return session.writeMessage(m) }); f != nil {
		if f.Final {
			// The server may still accept other messages; see isMessageRejected.
			f.Status = http.StatusBadRequest
		}
		return nil, f
	}
	return rejected, nil
}

// start runs the session up to and including MAIL FROM.
func (s *smtpSession) start() *webhook.Failure {
	host, conn := s.server.Hostname(), s.conn
	if s.server.Scheme == "smtps" {
		conn = tls.Client(conn, tlsConfigFor(s.client, host))
	}
	connect := func() (err error) {
		s.smtp, err = smtp.NewClient(conn, host)
		return err
	}
	if f := s.runExchange("the connection", connect); f != nil {
		return f
	}
	name := s.ehlo
	if name == "" {
		name = addressLiteral(conn.LocalAddr())
	}
	greet := func() error { return s.smtp.Hello(name) }
	if f := s.runExchange("EHLO "+name+" (the `ehlo` setting changes this name)", greet); f != nil {
		return f
	}
	if s.server.Scheme == "smtp" && !s.cleartext {
		startTLS := func() error { return s.smtp.StartTLS(tlsConfigFor(s.client, host)) }
		if f := s.runExchange("STARTTLS (required unless `plaintext` is set)", startTLS); f != nil {
			return f
		}
	}
	if f := s.login(); f != nil {
		return f
	}
	// A message that is marked SMTPUTF8 without need can bounce at a later server that lacks it.
	s.smtp.SkipSMTPUTF8(!needsUTF8(s.from) && !slices.ContainsFunc(s.to, needsUTF8))
	return s.runExchange("the sender "+s.from.Address, func() error { return s.smtp.Mail(smtpPath(s.from)) })
}

// login uses the first mechanism that the server offers. A login always runs over verified TLS.
// PLAIN and LOGIN come first, because servers often offer the others for accounts whose stored
// password hash cannot support them.
func (s *smtpSession) login() *webhook.Failure {
	user := s.client.User
	password := s.client.Password
	host := s.server.Hostname()
	if user == "" {
		return nil
	}
	_, offered := s.smtp.Extension("AUTH")
	var supported []string
	for _, mechanism := range []struct {
		name string
		auth smtp.Auth
	}{
		{"PLAIN", smtp.PlainAuth("", user, password, host, false)},
		{"LOGIN", smtp.LoginAuth(user, password, host, false)},
		{"SCRAM-SHA-256", smtp.ScramSHA256Auth(user, password)},
		{"SCRAM-SHA-1", smtp.ScramSHA1Auth(user, password)},
		{"CRAM-MD5", smtp.CRAMMD5Auth(user, password)},
	} {
		if slices.Contains(strings.Fields(strings.ToUpper(offered)), mechanism.name) {
			return s.runExchange("the login with "+mechanism.name, func() error { return s.smtp.Auth(mechanism.auth) })
		}
		supported = append(supported, mechanism.name)
	}
	return &webhook.Failure{Final: true, Text: fmt.Sprintf(
		"cannot log in to %s. The server offers %s, but Quorate needs one of these mechanisms: %s. "+
			"Use another SMTP port, or remove `user` and `password` to send without a login",
		s.server.Host, cmp.Or(s.sanitizeReply(offered), "no authentication mechanism"), strings.Join(supported, ", "))}
}

// writeMessage sends DATA and the mail for m, and waits for the server to accept it.
func (s *smtpSession) writeMessage(m *message) error {
	w, err := s.smtp.Data()
	if err != nil {
		return err
	}
	_ = s.conn.SetDeadline(time.Now().Add(smtpDataTimeout))
	if _, err := s.composeMail(m, time.Now()).WriteTo(w); err != nil {
		return err
	}
	return w.Close()
}

// quit ends the session. Its result does not affect a message that the server has accepted.
func (s *smtpSession) quit() {
	_ = s.conn.SetDeadline(time.Now().Add(smtpQuitTimeout))
	_ = s.smtp.Quit()
}

// runExchange runs one exchange with the server under a deadline, and returns its failure or nil.
// what names the exchange in the failure's text. A 5xx reply is a final failure.
func (s *smtpSession) runExchange(what string, exchange func() error) *webhook.Failure {
	_ = s.conn.SetDeadline(time.Now().Add(smtpReplyTimeout))
	err := exchange()
	if err == nil {
		return nil
	}
	if reply, ok := errors.AsType[*textproto.Error](err); ok {
		text := fmt.Sprintf("%s rejected %s: %d %s", s.server.Host, what, reply.Code, s.sanitizeReply(reply.Msg))
		return &webhook.Failure{Text: text, Final: reply.Code >= 500}
	}
	// The connection is closed on this side when the caller's time limit expires.
	if errors.Is(err, net.ErrClosed) || errors.Is(err, os.ErrDeadlineExceeded) {
		return &webhook.Failure{Text: fmt.Sprintf("timed out waiting for %s to accept %s", s.server.Host, what)}
	}
	return webhook.ConnectionFailure(s.server.Host, err)
}

// sanitizeReply returns text from the server as one short line. It masks the password in each form
// in which it was sent, because a server may repeat a command that it rejects.
func (s *mailer) sanitizeReply(text string) string {
	if password := s.client.Password; password != "" {
		encode := base64.RawStdEncoding.EncodeToString
		plain := "\x00" + s.client.User + "\x00" + password
		text = strings.NewReplacer(encode([]byte(plain)), "***", encode([]byte(password)), "***", password, "***").
			Replace(text)
	}
	return textutil.Truncate(escape.Line(strings.Join(strings.Fields(text), " ")), 300)
}

// joinFailures returns one failure, which is final only if all of its parts are.
func joinFailures(all []*webhook.Failure) *webhook.Failure {
	var texts []string
	final := true
	for _, f := range all {
		texts = append(texts, f.Text)
		final = final && f.Final
	}
	return &webhook.Failure{Text: strings.Join(texts, "; "), Final: final}
}

// addressLiteral returns the default EHLO name (RFC 5321, section 4.1.3). Servers reject host names
// that are unqualified, do not resolve, or are their own. An address has none of these problems.
func addressLiteral(local net.Addr) string {
	address, err := netip.ParseAddrPort(local.String())
	if err != nil {
		return "localhost"
	}
	ip := address.Addr().Unmap().WithZone("")
	if ip.Is6() {
		return "[IPv6:" + ip.String() + "]"
	}
	return "[" + ip.String() + "]"
}

// smtpPath returns an address as MAIL FROM and RCPT TO require it: in angle brackets, without a
// name.
func smtpPath(a *mail.Address) string { return (&mail.Address{Address: a.Address}).String() }

func needsUTF8(a *mail.Address) bool {
	return strings.ContainsFunc(a.Address, func(r rune) bool { return r > unicode.MaxASCII })
}
