package consensus

import (
	"context"
	"crypto/tls"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
)

// tlsCluster has witnesses with mutual TLS, whose CA and certificates are recorded in the state.
type tlsCluster struct {
	*testCluster
	ca      *pki.CA
	configs map[string]*tls.Config
}

func newTLSCluster(t *testing.T) *tlsCluster {
	s := &tlsCluster{ca: newCA(t), configs: map[string]*tls.Config{}}
	for _, name := range []string{"a", "b", "c", "d", "e"} {
		s.configs[name] = newTLSConfig(t, s.ca, name)
	}
	s.testCluster = newSimulatedCluster(t, func(o *Options) { o.TLS = func() *tls.Config { return s.configs[o.Name] } },
		abc...)
	authority := membership.CA{Cert: string(s.ca.PEM()), Key: entry.SealedPrefix + "1:key"}
	must.Get(s.leader().Propose(t.Context(), authority))(t)
	for _, name := range abc {
		s.recordCertificate(name)
	}
	return s
}

func (s *tlsCluster) recordCertificate(name string) {
	key := pki.KeyFingerprint(s.configs[name].Certificates[0].Leaf)
	certificate := membership.Certificate{Serial: name, Kind: pki.KindWitness, Name: name, KeyFingerprint: key}
	must.Get(s.leader().Propose(s.t.Context(), certificate))(s.t)
}

func (s *tlsCluster) addWitness(name string) {
	s.recordCertificate(name)
	s.start(name)
	must.NoError(s.t, s.leader().AddWitness(s.t.Context(), name, name))
}

func (s *tlsCluster) removeWitness(name string) {
	change := membership.Change{Op: membership.OpRemove, Name: name, Override: []string{"witness.spare"}}
	must.Get(s.leader().ChangeMembership(s.t.Context(), change))(s.t)
}

// connect opens a connection to witness a with the given TLS configuration and handshake.
func (s *tlsCluster) connect(config *tls.Config, as handshake) (*callConn, error) {
	p := newTransport(s.nodes["a"].transport.ln, &Options{
		Dial: s.net.Dialer("x"),
		TLS:  func() *tls.Config { return config },
	})
	p.ownHandshake = func() handshake { return as }
	p.acceptPeer = func(byte, *handshake) error { return nil }
	ctx, cancel := context.WithTimeout(s.t.Context(), handshakeTimeout)
	defer cancel()
	conn, err := p.dial(ctx, kindRPC, "a", "a")
	if err != nil {
		return nil, err
	}
	c := newCallConn(conn)
	go c.readResponses()
	s.t.Cleanup(func() { _ = conn.Close() })
	return c, nil
}

func TestRemovedWitnessCannotReachThePeerPort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTLSCluster(t)
		asB, asC := s.nodes["b"].ownHandshake(), s.nodes["c"].ownHandshake()
		asNew := asC
		asNew.From = "new"
		attempts := map[string]func() (*callConn, error){
			"its own certificate": func() (*callConn, error) { return s.connect(s.configs["c"], asC) },
			"a certificate for a member": func() (*callConn, error) {
				return s.connect(newTLSConfig(t, s.ca, "b"), asB)
			},
			"a certificate for another name": func() (*callConn, error) {
				return s.connect(newTLSConfig(t, s.ca, "new"), asNew)
			},
		}
		open := map[string]*callConn{}
		for name, attempt := range attempts {
			open[name] = must.Get(attempt())(t)
		}
		s.removeWitness("c")
		time.Sleep(helloInterval / 2)
		for name, conn := range open {
			if _, err := conn.call(t.Context(), methodTerm, nil); err == nil {
				t.Errorf("the open connection with %s still works", name)
			}
		}
		requireRefused := func(when string) {
			for name, attempt := range attempts {
				if _, err := attempt(); !errors.As(err, new(refusedError)) {
					t.Errorf("%s: connecting with %s returned %v", when, name, err)
				}
			}
		}
		requireRefused("after the removal")
		s.put("/after", "v")

		s.stop(abc...)
		s.start("a") // Alone, it cannot replay its log.
		time.Sleep(5 * time.Second)
		requireRefused("after a restart")
	})
}

func TestWitnessThatWasAwayAcceptsANewLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTLSCluster(t)
		s.addWitness("d")
		s.removeWitness("c")
		s.stop("c")
		s.awaitConvergence()
		time.Sleep(helloInterval)
		s.stop("a")
		s.recordCertificate("e")
		s.start("e")
		change := membership.Change{Op: membership.OpAdd, Name: "e", Peer: "e", Override: []string{"witness.new-voter"}}
		must.Get(s.leader().ChangeMembership(t.Context(), change))(t)
		must.NoError(t, s.leader().TransferLeadership(t.Context(), "e"))
		s.start("a")
		s.put("/after", "v")
		s.awaitConvergence()
		must.Equal(t, s.leader().name, "e")
	})
}
