//go:build integration

package patroni

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/lab/etcdclient"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/probe"
)

// toleratedWriteGap is the longest gap between writes that does not count as an outage. These tests
// run on loaded machines, and a real outage lasts many times longer.
const toleratedWriteGap = 2 * time.Second

// assertNoOutage fails the test if writes stopped or moved to another host after from. It also
// fails if PostgreSQL was demoted even briefly, which it detects because each promotion starts a
// new timeline.
func (o *probeSet) assertNoOutage(t *testing.T, from time.Time) {
	t.Helper()
	acked := o.writes.Acked()
	first := slices.IndexFunc(acked, func(a probe.Ack) bool { return a.At.After(from) })
	if first < 0 {
		t.Fatal("no write was acknowledged any more")
	}
	acked = acked[max(0, first-1):]
	for _, outage := range probe.Outages(acked, toleratedWriteGap) {
		attempts := "no attempt failed"
		if o.writes.FailedBetween(outage.From, outage.To) {
			attempts = "attempts failed"
		}
		t.Errorf("write outage of %s, in which %s", outage, attempts)
	}
	accepted := o.splitBrain.Accepted()
	accepted = slices.DeleteFunc(accepted, func(a probe.AcceptedWrite) bool { return a.End.Before(from) })
	for i := range accepted {
		if a, b := &accepted[0], &accepted[i]; a.Host != b.Host || a.Timeline != b.Timeline {
			t.Errorf("%s wrote on timeline %d and then %s on timeline %d: there was a demotion",
				a.Host, a.Timeline, b.Host, b.Timeline)
			break
		}
	}
	t.Logf("%d writes, longest gap %s", len(acked), probe.LongestOutage(probe.Outages(acked, 0)).Duration())
}

func TestOneWitnessIsolated(t *testing.T) {
	t.Parallel()
	s := newWitnessStack(t, stackOptions{fastFailover: "on"})
	leader := s.witnesses.WaitLeader(t)
	t.Run("follower", func(t *testing.T) { s.isolateWitness(t, s.witnesses.Others(leader)[0]) })
	t.Run("leader", func(t *testing.T) { s.isolateWitness(t, leader) })
}

// isolateWitness cuts one witness off, and checks that it becomes read-only, refuses etcd clients
// and keeps its last DNS answer, while the database is unaffected.
func (s *stack) isolateWitness(t *testing.T, alone *lab.Node) {
	o := s.startProbes(t)
	before := s.getClusterView(t)
	primary := s.cluster.Member(t, before.Primary)
	start := time.Now()
	s.lab.Isolate(t, alone.Host)

	// All queries run on the witness's own host, because no other host can reach it.
	lab.Wait(t, waitTimeout, "the isolated witness to be read-only", func(ctx context.Context) error {
		status, err := alone.Status(ctx)
		if err != nil {
			return err
		}
		return lab.ErrorUnless(status.ReadOnly && status.Age > 0, status)
	})
	lab.Wait(t, waitTimeout, "etcd clients to be refused", func(ctx context.Context) error {
		return checkEtcdRefused(ctx, alone)
	})
	names := probe.DNSFinder{
		Name:    primaryName,
		Servers: []string{alone.Host.IP() + ":53"},
		Dial:    alone.Host.DialContext,
	}
	addresses, err := names.Find(t.Context())
	if err != nil || !slices.Equal(addresses, []string{primary.Host.IP()}) {
		t.Errorf("the isolated witness answers %v (%v), want its last good answer %s",
			addresses, err, primary.Host.IP())
	}

	lab.Sleep(t, 1.5*ttlSeconds*time.Second) // A lost lease would have expired by the end of this sleep.
	after := s.getClusterView(t)
	o.stop()
	o.assertNoOutage(t, start)
	o.assertOneWriter(t)
	o.assertNoneLost(t)
	assertPrimary(t, after, before.Primary, before.Epoch)

	s.lab.Heal(t, alone.Host)
	s.waitSameDigest(t)
}

// checkEtcdRefused sends a read request as Patroni does. It returns nil if the witness refuses the
// connection or closes it without a response.
func checkEtcdRefused(ctx context.Context, n *lab.Node) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	conn, err := n.Host.DialTCP(ctx, n.Addr(lab.EtcdPort))
	if err != nil {
		return nil // A refused connection also counts as a refusal.
	}
	defer conn.Close()
	deadline, _ := ctx.Deadline()
	if err := conn.SetDeadline(deadline); err != nil {
		return err
	}
	body := `{"key":"L3NlcnZpY2UvZGVtby8=","range_end":"L3NlcnZpY2UvZGVtbzA=","serializable":true}`
	_, err = fmt.Fprintf(conn, "POST /v3/kv/range HTTP/1.1\r\nHost: witness\r\nContent-Type: application/json\r\n"+
		"Content-Length: %d\r\n\r\n%s", len(body), body)
	if err != nil {
		return nil // The witness has already closed the connection.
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

// TestAllWitnessesKilledUnderFailsafeMode checks that a primary with Patroni's failsafe_mode keeps
// accepting writes while all witnesses are down, and after they return.
func TestAllWitnessesKilledUnderFailsafeMode(t *testing.T) {
	t.Parallel()
	s := newWitnessStack(t, stackOptions{failsafe: true})
	o := s.startProbes(t)
	before := s.getClusterView(t)
	store := etcdclient.New(t, s.client, s.endpoints[0])
	lab.WaitFor(t, waitTimeout, "Patroni's list of members", func() bool {
		reply, err := store.Get(t.Context(), "/"+namespace+"/"+scope+"/failsafe")
		return err == nil && len(reply.Kvs) > 0
	})
	start := time.Now()
	s.witnesses.Kill()
	lab.Sleep(t, 2*ttlSeconds*time.Second)
	s.witnesses.Start(t, s.witnesses.Nodes...)
	s.witnesses.WaitLeader(t)
	s.waitProtected(t)
	lab.Sleep(t, 1.5*ttlSeconds*time.Second) // The old lease would have expired by the end of this sleep.
	after := s.getClusterView(t)
	o.stop()
	o.assertNoOutage(t, start)
	o.assertOneWriter(t)
	o.assertNoneLost(t)
	assertPrimary(t, after, before.Primary, before.Epoch)
	s.assertNotPoweredOff(t, start, nil)
}

// TestWitnessReturns checks that a witness catches up without a write outage, both after a restart
// and after it is replaced with an empty disk.
func TestWitnessReturns(t *testing.T) {
	t.Parallel()
	s := newWitnessStack(t, stackOptions{})
	returning := s.witnesses.Others(s.witnesses.WaitLeader(t))[0]
	o := s.startProbes(t)
	start := time.Now()

	t.Run("restarted", func(t *testing.T) {
		returning.Host.KillAll(t)
		lab.Sleep(t, loopSeconds*time.Second) // The witness misses some log entries during this time.
		s.witnesses.Start(t, returning)
		s.waitSameDigest(t)
	})
	t.Run("with a wiped disk", func(t *testing.T) {
		returning.Host.KillAll(t)
		// A membership change is refused while another one is in progress, so the commands are
		// retried.
		// The new witness takes over its address.
		s.witnesses.WaitCtlOutput(t, waitTimeout, "", "witness", "remove", returning.Name)
		must.NoError(t, os.RemoveAll(filepath.Join(returning.Dir, "data")))
		// The witness needs a new name, so that the vote of the old one cannot be cast twice.
		returning.Name = "w4"
		returning.Join = true
		s.witnesses.Start(t, returning)
		s.witnesses.WaitCtlOutput(t, waitTimeout, "", "witness", "add", returning.Name, returning.Addr(lab.PeerPort))
		s.waitSameDigest(t)
	})
	o.stop()
	o.assertNoOutage(t, start)
	o.assertOneWriter(t)
}

// waitSameDigest waits until every witness is a voter, and all have reported the same state hash at
// the same log index. It fails the test at once if two hashes differ at one index. It queries the
// witnesses concurrently, because a client may be writing continuously.
func (s *stack) waitSameDigest(t *testing.T) {
	t.Helper()
	names := lab.Map(s.witnesses.Nodes, func(n *lab.Node) string { return n.Name })
	slices.Sort(names)
	seen := map[uint64]map[string]string{} // The keys are the log index and the witness name.
	lab.Wait(t, waitTimeout, "the same state hash on all witnesses", func(ctx context.Context) error {
		statuses := make([]lab.Status, len(names))
		var queries errgroup.Group
		for i, n := range s.witnesses.Nodes {
			queries.Go(func() (err error) {
				statuses[i], err = n.Status(ctx)
				return err
			})
		}
		if err := queries.Wait(); err != nil {
			return err
		}
		for i, n := range s.witnesses.Nodes {
			status := statuses[i]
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
					t.Fatalf("at index %d %s has the state hash %s and %s has %s",
						status.Index, other, digest, n.Name, status.Digest)
				}
			}
			if len(at) == len(s.witnesses.Nodes) {
				return nil
			}
		}
		return fmt.Errorf("not yet seen on all at one index: %v", seen)
	})
}
