package notify

import (
	"context"
	"encoding/base64"
	"net"
	"net/textproto"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/alert"
)

// slowRelay is an SMTP server for tests of delays that are too long for a real clock.
// TestMailServer covers the protocol with a real server.
type slowRelay struct {
	greetAfter time.Duration

	mu       sync.Mutex
	replies  map[string]string // replies holds the reply to RCPT TO by recipient. The default is 250.
	received []string          // received holds the recipients of all accepted mails, in order.
}

func (r *slowRelay) dial(context.Context, string, string) (net.Conn, error) {
	near, far := net.Pipe()
	go r.serve(textproto.NewConn(far))
	return near, nil
}

func (r *slowRelay) serve(c *textproto.Conn) {
	defer func() { _ = c.Close() }()
	time.Sleep(r.greetAfter)
	var recipients []string
	for reply := "220 relay"; c.PrintfLine("%s", reply) == nil; {
		line, err := c.ReadLine()
		if err != nil {
			return
		}
		reply = "250 OK"
		r.mu.Lock()
		if to, ok := strings.CutPrefix(line, "RCPT TO:"); ok && r.replies[to] != "" {
			reply = r.replies[to]
		} else if ok {
			recipients = append(recipients, to)
		} else if line == "DATA" {
			_ = c.PrintfLine("354 continue")
			_, _ = c.ReadDotBytes()
			r.received = append(r.received, recipients...)
		}
		r.mu.Unlock()
	}
}

func (r *slowRelay) recipients() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return strings.Join(r.received, "")
}

func startWithRelay(t *testing.T, r *slowRelay, recipients string) *testCluster {
	return startCluster(t, r.dial,
		newReceiver("mail", alert.DriverEmail, "url", "smtp://mx", "plaintext", "true", "from", "q@a.org", "to",
			recipients))
}

// deliveryErrors returns the text of all delivery failures that w1 reports.
func deliveryErrors(x *testCluster) (text string) {
	for _, c := range x.notifiers["w1"].Conditions(x.View()) {
		text += c.Describe()
	}
	return text
}

func TestMailWaitsForASlowGreeting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		relay := &slowRelay{greetAfter: 4 * time.Minute}
		x := startWithRelay(t, relay, "a@a.org")
		x.setConditions(3*time.Minute, goneCondition("shop"))
		must.Contain(t, deliveryErrors(x), "still waiting")
		time.Sleep(2 * time.Minute)
		must.Equal(t, relay.recipients(), "<a@a.org>")
		for _, stop := range x.stop {
			stop()
		}
		time.Sleep(relay.greetAfter) // The goroutines of the relay must end before the test does.
	})
}

func TestMailIsRetriedForEachRecipient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		relay := &slowRelay{replies: map[string]string{"<b@a.org>": "450 greylisted", "<c@a.org>": "550 no such user"}}
		x := startWithRelay(t, relay, "a@a.org, b@a.org, c@a.org")
		x.setConditions(10*time.Second, goneCondition("shop")) // The retries are after 1, 3, 7, 15 and 31 seconds.
		must.Equal(t, relay.recipients(), "<a@a.org>")
		must.Contain(t, deliveryErrors(x), "b@a.org: 450 greylisted", "c@a.org: 550 no such user")

		relay.mu.Lock()
		delete(relay.replies, "<b@a.org>")
		relay.mu.Unlock()
		time.Sleep(12 * time.Second)
		must.Equal(t, relay.recipients(), "<a@a.org><b@a.org>")
		must.Equal(t, strings.Contains(deliveryErrors(x), "b@a.org"), false)
		must.Contain(t, deliveryErrors(x), "c@a.org: 550")
	})
}

func TestQueuedMailDoesNotFollowItsResolution(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		relay := &slowRelay{replies: map[string]string{"<b@a.org>": "550 mailbox disabled"}}
		x := startWithRelay(t, relay, "a@a.org, b@a.org")
		x.setConditions(5*time.Second, goneCondition("shop"))
		relay.mu.Lock()
		clear(relay.replies)
		relay.mu.Unlock()
		x.SetLeader("w2")
		x.setConditions(rejectedRetryDelay + time.Minute)
		// A retry goes to one recipient, and all other mails go to both.
		must.Equal(t, strings.ReplaceAll(relay.recipients(), "<a@a.org><b@a.org>", ""), "<a@a.org>")
	})
}

func TestQuotedReplyHasNoPassword(t *testing.T) {
	s := must.Get(openTargets(alert.DriverEmail, examples[len(examples)-1].Settings, nil))(t)[0].(*mailer)
	encode := base64.StdEncoding.EncodeToString
	reply := "bad\nlogin hush " + encode([]byte("hush")) + " " + encode([]byte("\x00q\x00hush"))
	must.Equal(t, s.sanitizeReply(reply), "bad login *** ***== ***==")
}
