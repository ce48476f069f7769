package notify

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/mail"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	gomail "github.com/wneessen/go-mail"

	"github.com/quorate/quorate/internal/options"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/recovery/webhook"
)

// mailer sends alerts through an SMTP server.
type mailer struct {
	client    *webhook.Client // client holds the login and the TLS settings.
	dial      Dial
	server    *url.URL
	cleartext bool
	ehlo      string // ehlo is the name for the greeting. If it is empty, the witness uses its IP address.
	from      *mail.Address
	to        []*mail.Address
	queue     mailQueue
}

// ehloName matches a domain name or an address literal (RFC 5321, section 4.1.1.1). It is
// compiled on first use, because a counted repeat needs much memory.
var ehloName = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^([A-Za-z0-9][A-Za-z0-9.-]{0,254}|\[(IPv6:)?[0-9A-Fa-f:.]+\])$`)
})

// openMail parses the settings of an email receiver, and returns its target.
func openMail(o *receiverBuilder) []target {
	s := &mailer{client: &o.client, dial: o.dial}
	var address, from, to string
	o.parseSettings(options.Fields{
		"url": &address, "from": &from, "to": &to, "user": &o.client.User, "password": &o.client.Password,
		"plaintext": &s.cleartext, "ehlo": &s.ehlo,
	})
	var err error
	if s.server, err = url.Parse(address); err != nil || !isMailServer(s.server) {
		o.Add("url: the URL is invalid. Use smtp://HOST:PORT (STARTTLS) or smtps://HOST:PORT (implicit TLS). The URL " +
			"must not contain credentials")
	}
	if s.from, err = mail.ParseAddress(from); err != nil {
		o.Add("from: the sender must be an email address. Examples are quorate@example.org and Quorate " +
			"<quorate@example.org>")
	}
	if s.to, err = mail.ParseAddressList(to); err != nil || len(s.to) == 0 {
		o.Add("to: the recipients must be a comma-separated list of email addresses")
	}
	if s.ehlo != "" && !ehloName().MatchString(s.ehlo) {
		o.Add("ehlo: the EHLO name must be a host name or an address. Examples are witness.example.org and [192.0.2.1]")
	}
	if (o.client.User == "") != (o.client.Password == "") {
		o.Add("set both `user` and `password`, or neither")
	}
	if s.cleartext && (o.client.User != "" || strings.HasPrefix(address, "smtps:")) {
		o.Add("plaintext: this setting turns TLS off. It cannot be combined with smtps:// or with a password")
	}
	return []target{s}
}

// isMailServer reports whether u is an smtp or smtps URL with a host and without credentials.
func isMailServer(u *url.URL) bool {
	return slices.Contains([]string{"smtp", "smtps"}, u.Scheme) && u.Hostname() != "" && u.User == nil
}

// probe checks that the server accepts the login, the sender and all recipients. It sends no mail.
func (s *mailer) probe(ctx context.Context) error {
	_, err := s.runTransaction(ctx, nil, s.to)
	return err
}

// send succeeds if the server accepts the message for at least one recipient. The message is
// queued for the other recipients, so that one bad mailbox does not delay alerts for everyone.
func (s *mailer) send(ctx context.Context, m *message) error {
	rejected, err := s.runTransaction(ctx, m, s.to)
	if err != nil {
		return err
	}
	for _, to := range s.to {
		if failure := rejected[to]; failure != nil {
			s.queue.addRejected(to, m, failure)
		} else {
			s.queue.supersedeMail(to, m)
		}
	}
	return nil
}

// composeMail builds the mail for a message. All mails about one alert refer to the same message
// ID, so that mail clients show them as a thread.
func (s *mailer) composeMail(m *message, now time.Time) *gomail.Msg {
	domain := s.from.Address[strings.LastIndex(s.from.Address, "@")+1:]
	id := func(key string) string {
		sum := sha256.Sum256([]byte(key))
		return fmt.Sprintf("<%x@%s>", sum[:16], domain)
	}
	msg := gomail.NewMsg(gomail.WithNoDefaultUserAgent())
	msg.FromMailAddress(s.from)
	msg.ToMailAddress(s.to...)
	// A name in the title must not be decoded as an encoded word (RFC 2047).
	msg.Subject(strings.ReplaceAll(textutil.Truncate(m.title, 250), "=?", "= ?"))
	msg.SetDateWithValue(now.UTC())
	msg.SetGenHeader(gomail.HeaderMessageID, id("notice "+m.id))
	msg.SetGenHeader(gomail.HeaderInReplyTo, id(m.key))
	msg.SetGenHeader(gomail.HeaderReferences, id(m.key))
	msg.SetGenHeader("Auto-Submitted", "auto-generated") // RFC 3834 suppresses automatic replies.
	msg.SetBodyString(gomail.TypeTextPlain, m.body+"\n\n"+m.linkLines()+"\n")
	return msg
}
