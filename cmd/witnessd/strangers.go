package main

import (
	"cmp"
	"crypto/x509"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"quorate/witness"
	"quorate/witness/access/gate"
	"quorate/witness/drift"
	"quorate/witness/member/pki"
)

// strangers counts who was not let in, and has it put into the log: ten thousand
// of one kind become one event.
type strangers struct {
	count *prometheus.CounterVec
	gate  atomic.Pointer[gate.Gate] // nil until the front ends are there

	mu     sync.Mutex
	lately map[drift.Refusal]seen // without their count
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

// turnAway keeps in mind a client whose owner can end the reason, for the status of all witnesses.
func (s *strangers) turnAway(port, who, from, why string) {
	if host, _, err := net.SplitHostPort(from); err == nil {
		from = host
	}
	key := drift.Refusal{Port: port, Who: who[:min(len(who), 100)], From: from, Why: why[:min(len(why), 300)]}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.lately[key]; !known && len(s.lately) >= maxRefused {
		return
	}
	if s.lately == nil {
		s.lately = map[drift.Refusal]seen{}
	}
	s.lately[key] = seen{s.lately[key].count + 1, time.Now()}
}

// refusals returns whom this witness has turned away lately.
func (s *strangers) refusals() []drift.Refusal {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []drift.Refusal
	for r, n := range s.lately {
		if time.Since(n.last) > refusedFor {
			delete(s.lately, r)
			continue
		}
		r.Count = n.count
		out = append(out, r)
	}
	slices.SortFunc(out, func(a, b drift.Refusal) int {
		return cmp.Or(cmp.Compare(a.Port, b.Port), cmp.Compare(a.Who, b.Who), cmp.Compare(a.From, b.From), cmp.Compare(a.Why, b.Why))
	})
	return out
}

func newStrangers(reg prometheus.Registerer) *strangers {
	s := &strangers{count: prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "quorate_refused_connections_total", Help: "Connections that were not let in, by port and reason.",
	}, []string{"port", "reason"})}
	reg.MustRegister(s.count)
	return s
}

// refuse notes a connection that was not let in at a port.
func (s *strangers) refuse(port string, remote net.Addr, err error) {
	from, reason := "", pki.Reason(err)
	if remote != nil {
		from = remote.String()
	}
	var invalid x509.CertificateInvalidError
	if errors.As(err, &invalid) && invalid.Reason == x509.Expired && invalid.Cert != nil {
		s.turnAway(port, invalid.Cert.Subject.CommonName, from, reason)
	}
	s.note(port, reason, from)
}

// refuseJoin notes an invitation that was good for nothing.
func (s *strangers) refuseJoin(from string, err error) {
	var e *witness.Error
	if errors.As(err, &e) && e.Rule != "" {
		s.note("join", e.Rule, from)
	}
}

func (s *strangers) note(port, reason, from string) {
	s.count.WithLabelValues(port, reason).Inc()
	if g := s.gate.Load(); g != nil && reason != pki.HungUp {
		g.Stranger(port, reason, from)
	}
}
