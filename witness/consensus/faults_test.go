package consensus

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/witness/entry"
)

func TestIsolatedLeaderAcknowledgesNothing(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		for i := range shortOrLong(3, 10) {
			old := l.leader()
			id := int64(100 + i)
			grantLease(t, old.Node, id, 5)
			l.net.Isolate(old.name)
			cut := time.Now()
			var wg sync.WaitGroup
			// Raft itself only steps down after its leader lease timeout, so the calls start
			// immediately and continue beyond that.
			for time.Since(cut) < 10*time.Second {
				wg.Go(func() {
					if ttl, err := old.KeepAlive(t.Context(), id); !errors.Is(err, entry.ErrNoQuorum) {
						t.Errorf("isolated leader answered a renewal: ttl %d, %v", ttl, err)
					}
				})
				wg.Go(func() {
					if err := old.VerifyLeader(t.Context()); !errors.Is(err, entry.ErrNoQuorum) {
						t.Errorf("isolated leader is verified: %v", err)
					}
				})
				wg.Go(func() {
					if err := old.Barrier(t.Context()); !errors.Is(err, entry.ErrNoQuorum) {
						t.Errorf("isolated leader allows a read: %v", err)
					}
				})
				time.Sleep(23 * time.Millisecond)
			}
			wg.Wait()
			if l.leader(old.name).hasLease(id) {
				t.Errorf("lease %d still lives %s after its last renewal", id, time.Since(cut))
			}
			l.healAndConverge()
		}
	})
}

func TestClusterClockNeverRunsBack(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		began := time.Now()
		var last entry.Time
		checkClocks := func() {
			t.Helper()
			for _, n := range l.nodes {
				if n.IsLeader() && n.VerifyLeader(t.Context()) == nil {
					now := n.Now()
					if now < last {
						t.Fatalf("cluster time went from %s back to %s", last, now)
					}
					if real := time.Since(began); now.Sub(0) > real {
						t.Fatalf("cluster time %s is ahead of the %s that passed", now, real)
					}
					if s := n.State(); s.Now > now {
						t.Fatalf("the time of the state is %s, which is ahead of the clock at %s", s.Now, now)
					}
					last = now
				}
			}
		}
		for i := range 20 {
			old := l.leader()
			for j := range 20 {
				put(t, old.Node, fmt.Sprintf("/k/%d", j), fmt.Sprint(i))
				checkClocks()
				time.Sleep(37 * time.Millisecond)
			}
			l.deposeLeader(old)
			checkClocks()
			l.healAndConverge()
		}
		if last < entry.Time(10*time.Second) {
			t.Errorf("cluster time only reached %s", last)
		}
	})
}

func TestStalledDiskGivesUpLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSimulatedCluster(t, func(o *Options) { o.DiskTimeout = 2 * time.Second }, abc...)
		old := l.leader()
		name := old.name
		grantLease(t, old.Node, 3, 5)
		l.disks[name].log.stall()
		began := time.Now()
		go func() { _, _ = old.Propose(context.Background(), putCmd("/stuck", "v", 0)) }()
		next := l.leader(name)
		if took := time.Since(began); took > 6*time.Second {
			t.Errorf("another leader after %s", took)
		}
		put(t, next.Node, "/after", "v")
		if err := old.VerifyLeader(t.Context()); err == nil {
			t.Error("the stalled leader proved its leadership")
		}
		if ttl, err := old.KeepAlive(t.Context(), 3); err == nil {
			t.Errorf("the stalled leader renewed a lease for %d s", ttl)
		}
		time.Sleep(10 * time.Second)
		l.disks[name].log.resume()
		waitUntil(t, "the node follows the new leader", func() bool { return old.State().KV.Get("/after") != nil })
		l.awaitConvergence()
		if old.State().KV.Get("/stuck") != nil {
			t.Error("an entry of the stalled leader was applied although another leader took over before it was sent")
		}
	})
}

func TestDiskLostForGoodStopsTheNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSimulatedCluster(t, func(o *Options) { o.DiskTimeout = time.Second }, abc...)
		old := l.leader()
		name := old.name
		l.disks[name].log.stall()
		go func() { _, _ = old.Propose(context.Background(), entry.Noop{}) }()
		err := <-old.done
		delete(l.nodes, name)
		if !errors.Is(err, errDiskStalled) {
			t.Errorf("Run ended with %v", err)
		}
		l.disks[name].log.resume() // This releases Raft's goroutines, which would end with a real process.
	})
}

// A former leader has to delete its uncommitted entry when it returns.
func TestFailedTruncationStopsTheNode(t *testing.T) {
	withThreeWitnesses(t, func(t *testing.T, l *testCluster) {
		old := l.awaitUpgraded()
		go func() {
			time.Sleep(time.Millisecond)
			_, _ = old.Propose(t.Context(), entry.Noop{})
			l.disks[old.name].log.full.Store(true)
		}()
		l.isolateFor(20*time.Second, old.name)
		select {
		case err := <-old.done:
			delete(l.nodes, old.name)
			if !errorContains(err, "no space left") {
				t.Errorf("Run ended with %v", err)
			}
		case <-time.After(time.Minute):
			t.Error("the witness keeps running, although it cannot store entries")
		}
	})
}

func TestHealth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSimulatedCluster(t, func(o *Options) { o.DiskTimeout = 2 * time.Second }, abc...)
		ask := func(r *runningNode) error {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			return r.CheckHealth(ctx)
		}
		lead := l.leader()
		for range 3 { // The checks run with and without new entries since the previous one.
			for name, r := range l.nodes {
				if err := ask(r); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			}
		}
		// An isolated witness is healthy, because a restart would not bring the others back.
		f := l.follower()
		l.net.Isolate(f.name)
		time.Sleep(10 * time.Second)
		if err := ask(f); err != nil {
			t.Errorf("cut off: %v", err)
		}
		l.net.Rejoin(f.name)

		l.disks[lead.name].log.stall()
		go func() { _, _ = lead.Propose(t.Context(), putCmd("/k", "v", 0)) }()
		time.Sleep(4 * time.Second)
		if err := ask(lead); err == nil {
			t.Error("a witness that cannot write to its log reports that it is healthy")
		}
		l.disks[lead.name].log.resume()
		time.Sleep(10 * time.Second)
		if err := ask(lead); err != nil {
			t.Errorf("after the stall: %v", err)
		}
	})
}

// logBuffer collects log output, and may be read while it is written.
type logBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *logBuffer) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.b.String(), text)
}

// From outside, a write that takes as long as an election looks like an election. The log names the
// slow disk, at most once in ten seconds.
func TestSlowDiskIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log logBuffer
		l := newSimulatedCluster(t, func(o *Options) { o.Log = slog.New(slog.NewTextHandler(&log, nil)) }, abc...)
		lead, named := l.leader(), func() int { return log.count("the disk is slow") }
		disk := l.disks[lead.name].log
		slowPut := func(d time.Duration) {
			t.Helper()
			disk.stall()
			go func() {
				time.Sleep(d)
				disk.resume()
			}()
			put(t, lead.Node, "/k", "v")
		}
		slowPut(lead.opts.ElectionTimeout / 2)
		time.Sleep(shortOrLong(2*slowDiskLogInterval, time.Minute))
		if named() != 0 {
			t.Error("a write of half an election timeout was called slow")
		}
		for range 3 {
			slowPut(lead.opts.ElectionTimeout + 100*time.Millisecond)
		}
		time.Sleep(time.Second)
		if got := named(); got != 1 {
			t.Errorf("three slow writes within seconds gave %d lines", got)
		}
		time.Sleep(shortOrLong(2*slowDiskLogInterval, time.Minute))
		if got := named(); got != 2 {
			t.Errorf("got %d lines later, want 2, including one for the suppressed messages", got)
		}
	})
}

// A witness that is isolated for an hour logs each Raft error sixty times, not once a second.
func TestRepeatedRaftLogMessagesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		log := newHCLogger(slog.New(slog.NewTextHandler(&out, nil)))
		for range 3600 {
			for _, peer := range []raft.ServerID{"a", "b"} {
				log.Error("failed to make requestVote RPC", "target", raft.Server{ID: peer}, "term", 4)
			}
			time.Sleep(time.Second)
		}
		log.Error("something else")
		lines := strings.Split(strings.TrimSpace(out.String()), "\n")
		if len(lines) != 2*60+1 || strings.Contains(lines[0], "repeated") ||
			!strings.Contains(lines[2], "repeated=59") {
			t.Errorf("%d lines:\n%s\n%s", len(lines), lines[0], lines[2])
		}
	})
}
