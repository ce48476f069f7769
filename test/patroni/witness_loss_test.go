//go:build integration

package patroni

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/lab/etcdclient"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/probe"
)

// tolerated is the longest gap between writes that is no outage: these cases run
// on loaded machines, and a real outage lasts many times as long.
const tolerated = 2 * time.Second

// assertNoOutage fails the test if writes stopped or moved after the instant, or if
// PostgreSQL was demoted even for a moment: a promotion begins a new timeline.
func (o *observers) assertNoOutage(t *testing.T, from time.Time) {
	t.Helper()
	acked := o.writes.Acked()
	first := slices.IndexFunc(acked, func(a probe.Ack) bool { return a.At.After(from) })
	if first < 0 {
		t.Fatal("no write was acknowledged any more")
	}
	acked = acked[max(0, first-1):]
	for _, outage := range probe.Outages(acked, tolerated) {
		attempts := "no attempt failed"
		if o.writes.FailedBetween(outage.From, outage.To) {
			attempts = "attempts failed"
		}
		t.Errorf("write outage of %s, in which %s", outage, attempts)
	}
	accepted := o.writers.Accepted()
	accepted = slices.DeleteFunc(accepted, func(a probe.AcceptedWrite) bool { return a.End.Before(from) })
	for i := range accepted {
		if a, b := &accepted[0], &accepted[i]; a.Host != b.Host || a.Timeline != b.Timeline {
			t.Errorf("%s wrote on timeline %d and then %s on timeline %d: there was a demotion", a.Host, a.Timeline, b.Host, b.Timeline)
			break
		}
	}
	t.Logf("%d writes, longest gap %s", len(acked), probe.LongestOutage(probe.Outages(acked, 0)).Duration())
}

func TestOneWitnessIsolated(t *testing.T) {
	t.Parallel()
	s := witnessStack(t, variant{fast: "on"})
	leader := s.witnesses.WaitLeader(t)
	t.Run("follower", func(t *testing.T) { s.isolateWitness(t, s.witnesses.Others(leader)[0]) })
	t.Run("leader", func(t *testing.T) { s.isolateWitness(t, leader) })
}

func (s *stack) isolateWitness(t *testing.T, alone *lab.Node) {
	o := s.observe(t)
	before := s.view(t)
	primary := s.cluster.Member(t, before.Primary)
	start := time.Now()
	s.lab.Isolate(t, alone.Host)

	// Everything is asked from inside its own host: nobody else reaches it.
	lab.Wait(t, bound, "the isolated witness to be read-only", func(ctx context.Context) error {
		status, err := alone.Status(ctx)
		return cmp.Or(err, lab.ErrorUnless(status.ReadOnly && status.Age > 0, status))
	})
	lab.Wait(t, bound, "etcd clients to be refused", func(ctx context.Context) error { return refusesEtcd(ctx, alone) })
	names := probe.DNSFinder{Name: primaryName, Servers: []string{alone.Host.IP() + ":53"}, Dial: alone.Host.DialContext}
	addresses, err := names.Find(t.Context())
	if err != nil || !slices.Equal(addresses, []string{primary.Host.IP()}) {
		t.Errorf("the isolated witness answers %v (%v), want its last good answer %s", addresses, err, primary.Host.IP())
	}

	lab.Sleep(t, 1.5*ttlSeconds*time.Second) // a lost lease would show by now
	after := s.view(t)
	o.stop()
	o.assertNoOutage(t, start)
	o.assertOneWriter(t)
	o.assertNoneLost(t)
	assertHolder(t, after, before.Primary, before.Epoch)

	s.lab.Heal(t, alone.Host)
	s.waitSameDigest(t)
}

// refusesEtcd sends a read as Patroni does and returns nil if the connection was
// closed without an answer.
func refusesEtcd(ctx context.Context, n *lab.Node) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	conn, err := n.Host.DialTCP(ctx, n.Addr(lab.EtcdPort))
	if err != nil {
		return nil // refused at the door is refused as well
	}
	defer conn.Close()
	deadline, _ := ctx.Deadline()
	if err := conn.SetDeadline(deadline); err != nil {
		return err
	}
	body := `{"key":"L3NlcnZpY2UvZGVtby8=","range_end":"L3NlcnZpY2UvZGVtbzA=","serializable":true}`
	_, err = fmt.Fprintf(conn, "POST /v3/kv/range HTTP/1.1\r\nHost: witness\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
	if err != nil {
		return nil // closed already
	}
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	switch {
	case err == nil:
		_ = response.Body.Close()
		return fmt.Errorf("it answered %s", response.Status)
	case errors.Is(err, os.ErrDeadlineExceeded):
		return errors.New("it neither answered nor closed the connection")
	}
	return nil
}

func TestAllWitnessesKilledUnderFailsafeMode(t *testing.T) {
	t.Parallel()
	s := witnessStack(t, variant{failsafe: true})
	o := s.observe(t)
	before := s.view(t)
	store := etcdclient.New(t, s.client, s.endpoints[0])
	lab.WaitFor(t, bound, "Patroni's list of members", func() bool {
		reply, err := store.Get(t.Context(), "/"+namespace+"/"+scope+"/failsafe")
		return err == nil && len(reply.Kvs) > 0
	})
	start := time.Now()
	s.witnesses.Kill()
	lab.Sleep(t, 2*ttlSeconds*time.Second)
	s.witnesses.Start(t, s.witnesses.Nodes...)
	s.witnesses.WaitLeader(t)
	s.waitProtected(t)
	lab.Sleep(t, 1.5*ttlSeconds*time.Second) // the old lease would have ended by now
	after := s.view(t)
	o.stop()
	o.assertNoOutage(t, start)
	o.assertOneWriter(t)
	o.assertNoneLost(t)
	assertHolder(t, after, before.Primary, before.Epoch)
	s.assertPowered(t, start, nil)
}

func TestWitnessReturns(t *testing.T) {
	t.Parallel()
	s := witnessStack(t, variant{})
	back := s.witnesses.Others(s.witnesses.WaitLeader(t))[0]
	o := s.observe(t)
	start := time.Now()

	t.Run("restarted", func(t *testing.T) {
		back.Host.KillAll(t)
		lab.Sleep(t, loopSeconds*time.Second) // entries that it misses
		s.witnesses.Start(t, back)
		s.waitSameDigest(t)
	})
	t.Run("with a wiped disk", func(t *testing.T) {
		back.Host.KillAll(t)
		// A change of the members is refused while another one is not finished.
		s.witnesses.WaitCtlOutput(t, bound, "", "witness", "remove", back.Name) // its address goes to the new one
		must.NoError(t, os.RemoveAll(filepath.Join(back.Dir, "data")))
		back.Name, back.Join = "w4", true // the vote of the old one must not be cast twice
		s.witnesses.Start(t, back)
		s.witnesses.WaitCtlOutput(t, bound, "", "witness", "add", back.Name, back.Addr(lab.PeerPort))
		s.waitSameDigest(t)
	})
	o.stop()
	o.assertNoOutage(t, start)
	o.assertOneWriter(t)
}

// waitSameDigest waits until every witness has a vote and has shown the same
// state hash at the same index, and fails the test at once if two differ at one
// index.
func (s *stack) waitSameDigest(t *testing.T) {
	t.Helper()
	names := lab.Map(s.witnesses.Nodes, func(n *lab.Node) string { return n.Name })
	slices.Sort(names)
	seen := map[uint64]map[string]string{} // index → witness → digest
	lab.Wait(t, bound, "the same state hash on all witnesses", func(ctx context.Context) error {
		for _, n := range s.witnesses.Nodes {
			status, err := n.Status(ctx)
			if err != nil {
				return err
			}
			if status.Node != n.Name || status.Digest == "" || !slices.Equal(status.Voters(), names) {
				return fmt.Errorf("%s answers %+v, want the voters %v", n.Name, status, names)
			}
			if seen[status.Index] == nil {
				seen[status.Index] = map[string]string{}
			}
			at := seen[status.Index]
			at[n.Name] = status.Digest
			for other, digest := range at {
				if digest != status.Digest {
					t.Fatalf("at index %d %s has the state hash %s and %s has %s", status.Index, other, digest, n.Name, status.Digest)
				}
			}
			if len(at) == len(s.witnesses.Nodes) {
				return nil
			}
		}
		return fmt.Errorf("not yet seen on all at one index: %v", seen)
	})
}
