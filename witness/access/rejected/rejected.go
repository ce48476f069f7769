// Package rejected counts the connections that a witness did not let in, and keeps in mind those whose owner
// can end the reason. It refuses nobody: the ports do, and tell [Connections.RecordConn].
package rejected

import (
	"cmp"
	"crypto/x509"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/drift"
	"github.com/quorate/quorate/witness/entry"
)

// Tracker has what one witness did not let in.
type Tracker struct {
	// OnReject has a refusal put into the log. It is set before any port is served; nil records none.
	OnReject func(port, reason, from string)

	count *prometheus.CounterVec

	mu     sync.Mutex
	lately map[drift.RejectedClient]seen // without their count
}

// seen is how often a client was turned away, and when for the last time.
type seen struct {
	count uint64
	last  time.Time
}

const (
	refusedFor = 10 * time.Minute // a client that does not come again has been mended, or is gone
	maxRefused = 50               // names that clients give themselves are kept
)

// Remember keeps in mind a client whose owner can end the reason, for the status of all witnesses.
func (c *Tracker) Remember(port, who, from, why string) {
	if host, _, err := net.SplitHostPort(from); err == nil {
		from = host
	}
	key := drift.RejectedClient{Port: port, Client: textutil.Truncate(who, 100), Address: from, Reason: textutil.Truncate(why, 300)}
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.lately[key]; !known && len(c.lately) >= maxRefused {
		return
	}
	if c.lately == nil {
		c.lately = map[drift.RejectedClient]seen{}
	}
	c.lately[key] = seen{c.lately[key].count + 1, time.Now()}
}

// Recent returns whom this witness has turned away lately.
func (c *Tracker) Recent() []drift.RejectedClient {
	c.mu.Lock()
	defer c.mu.Unlock()
	var out []drift.RejectedClient
	for r, n := range c.lately {
		if time.Since(n.last) > refusedFor {
			delete(c.lately, r)
			continue
		}
		r.Count = n.count
		out = append(out, r)
	}
	slices.SortFunc(out, func(a, b drift.RejectedClient) int {
		return cmp.Or(cmp.Compare(a.Port, b.Port), cmp.Compare(a.Client, b.Client), cmp.Compare(a.Address, b.Address), cmp.Compare(a.Reason, b.Reason))
	})
	return out
}

// New registers the counter of rejected connections.
func New(reg prometheus.Registerer) *Tracker {
	c := &Tracker{count: prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "quorate_connections_rejected_total", Help: "Number of rejected connections, by port and reason.",
	}, []string{"port", "reason"})}
	reg.MustRegister(c.count)
	return c
}

// RecordConn counts a connection that was not let in at a port.
func (c *Tracker) RecordConn(port string, remote net.Addr, err error) {
	from, reason := "", pki.HandshakeFailureReason(err)
	if remote != nil {
		from = remote.String()
	}
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired && invalid.Cert != nil {
		c.Remember(port, invalid.Cert.Subject.CommonName, from, reason)
	}
	c.tell(port, reason, from)
}

// RecordJoin counts an invitation that was good for nothing.
func (c *Tracker) RecordJoin(from string, err error) {
	if e, ok := errors.AsType[*entry.Error](err); ok && e.Rule != "" {
		c.tell("join", e.Rule, from)
	}
}

func (c *Tracker) tell(port, reason, from string) {
	c.count.WithLabelValues(port, reason).Inc()
	if c.OnReject != nil && reason != pki.ReasonClosedByPeer {
		c.OnReject(port, reason, from)
	}
}
