// Package rejected counts the connections that a witness has rejected, and remembers the clients
// whose operators can fix the cause. It rejects nothing itself. The listeners do that, and then
// call [Tracker.RecordConn].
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

// Tracker records the connections that one witness has rejected.
type Tracker struct {
	// OnReject, if not nil, is called to record a rejection in the Raft log. It must be set before
	// any port is served.
	OnReject func(port, reason, from string)

	count *prometheus.CounterVec

	mu     sync.Mutex
	recent map[drift.RejectedClient]rejectionStats // The keys have a Count of zero.
}

// rejectionStats holds how often a client was rejected, and the time of the last rejection.
type rejectionStats struct {
	count uint64
	last  time.Time
}

const (
	// retention is how long a client is remembered. A client that is not rejected again within this
	// time has been fixed or is gone.
	retention  = 10 * time.Minute
	maxClients = 50 // maxClients bounds the memory use, because clients choose the names that are stored.
)

// Remember records a rejected client whose operator can fix the cause, so that the status of the
// witnesses can list the client. A new client is ignored if maxClients are already stored.
func (c *Tracker) Remember(port, client, from, reason string) {
	if host, _, err := net.SplitHostPort(from); err == nil {
		from = host
	}
	key := drift.RejectedClient{
		Port:    port,
		Client:  textutil.Truncate(client, 100),
		Address: from,
		Reason:  textutil.Truncate(reason, 300),
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.recent[key]; !known && len(c.recent) >= maxClients {
		return
	}
	if c.recent == nil {
		c.recent = map[drift.RejectedClient]rejectionStats{}
	}
	c.recent[key] = rejectionStats{c.recent[key].count + 1, time.Now()}
}

// Recent returns the clients that this witness has rejected within the retention time, in sorted
// order. It forgets older ones. The drift report lists these clients for the operator.
func (c *Tracker) Recent() []drift.RejectedClient {
	c.mu.Lock()
	defer c.mu.Unlock()
	var out []drift.RejectedClient
	for client, stats := range c.recent {
		if time.Since(stats.last) > retention {
			delete(c.recent, client)
			continue
		}
		client.Count = stats.count
		out = append(out, client)
	}
	slices.SortFunc(out, func(a, b drift.RejectedClient) int {
		return cmp.Or(
			cmp.Compare(a.Port, b.Port),
			cmp.Compare(a.Client, b.Client),
			cmp.Compare(a.Address, b.Address),
			cmp.Compare(a.Reason, b.Reason),
		)
	})
	return out
}

// New returns a Tracker, and registers its counter of rejected connections with reg.
func New(reg prometheus.Registerer) *Tracker {
	c := &Tracker{count: prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "quorate_connections_rejected_total", Help: "Number of rejected connections, by port and reason.",
	}, []string{"port", "reason"})}
	reg.MustRegister(c.count)
	return c
}

// RecordConn counts a connection that a port rejected with err. If the cause is an expired client
// certificate, it also remembers the client for [Tracker.Recent]. remote may be nil.
func (c *Tracker) RecordConn(port string, remote net.Addr, err error) {
	from, reason := "", pki.HandshakeFailureReason(err)
	if remote != nil {
		from = remote.String()
	}
	invalid, isCertError := errors.AsType[x509.CertificateInvalidError](err)
	if isCertError && invalid.Reason == x509.Expired && invalid.Cert != nil {
		c.Remember(port, invalid.Cert.Subject.CommonName, from, reason)
	}
	c.countAndReport(port, reason, from)
}

// RecordJoin counts a failed attempt to join the witness cluster with an invitation. It ignores
// errors that name no rule.
func (c *Tracker) RecordJoin(from string, err error) {
	if e, ok := errors.AsType[*entry.Error](err); ok && e.Rule != "" {
		c.countAndReport("join", e.Rule, from)
	}
}

// countAndReport increments the metric and calls OnReject. A handshake that the peer closed or that
// timed out is only counted, because no credentials were refused.
func (c *Tracker) countAndReport(port, reason, from string) {
	c.count.WithLabelValues(port, reason).Inc()
	wasInterrupted := reason == pki.ReasonClosedByPeer || reason == pki.ReasonTimeout
	if c.OnReject != nil && !wasInterrupted {
		c.OnReject(port, reason, from)
	}
}
