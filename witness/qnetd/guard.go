package qnetd

import (
	"errors"
	"time"

	"quorate/witness/qnetd/wire"
)

const (
	messageRate = 1000        // a second; a node sends a few when its membership changes
	messageWait = time.Second // for which one is held back
)

// admit looks at whatever was read, be it refused for its header, and returns why the connection shall end, or nil. What
// can get into the log counts for the cluster, once the client has shown that it is of it. Echoes keep a vote, and
// count for the connection alone.
func (c *session) admit(f wire.Frame, err error) *ending {
	// Any page can make a browser POST here. That reads as a very long message, and what follows it as the page likes.
	if long := (*wire.TooLongError)(nil); errors.As(err, &long) && long.Type == 'P'<<8|'O' {
		return c.deny("cross-site request")
	}
	party := c.addr
	if c.init && f.Type != wire.TypeEchoRequest || f.Type == wire.TypeInit && c.entitled() {
		party = "cluster " + c.name
	}
	if !c.s.pace.Wait(party, messageWait) {
		return c.deny("too many requests")
	}
	return nil
}

// entitled says whether the client has shown all that this server asks of the cluster that it has named.
func (c *session) entitled() bool {
	if c.tls == nil {
		return c.s.TLS.Mode != TLSRequired
	}
	return !c.s.TLS.CertRequired || certificate(c.tls, c.name) == nil
}

// deny counts a refusal.
func (c *session) deny(reason string) *ending {
	if c.s.Denied != nil {
		c.s.Denied(c.cluster, reason, c.addr)
	}
	return dropped("%s", reason)
}
