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
	trio(t, func(t *testing.T, l *lab) {
		for i := range size(3, 10) {
			old := l.leader()
			id := int64(100 + i)
			grant(t, old.Node, id, 5)
			l.net.Isolate(old.name)
			cut := time.Now()
			var wg sync.WaitGroup
			// Raft itself steps down only after its lease timeout: ask at once, and go on asking.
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
			l.heal()
		}
	})
}

func TestClusterClockNeverRunsBack(t *testing.T) {
	trio(t, func(t *testing.T, l *lab) {
		began := time.Now()
		var last entry.Time
		look := func() {
			t.Helper()
			for _, n := range l.live {
				if n.IsLeader() && n.VerifyLeader(t.Context()) == nil {
					now := n.Now()
					if now < last {
						t.Fatalf("cluster time went from %s back to %s", last, now)
					}
					if real := time.Since(began); now.Sub(0) > real {
						t.Fatalf("cluster time %s is ahead of the %s that passed", now, real)
					}
					if s := n.State(); s.Now > now {
						t.Fatalf("state is of %s, the clock says %s", s.Now, now)
					}
					last = now
				}
			}
		}
		for i := range 20 {
			old := l.leader()
			for j := range 20 {
				put(t, old.Node, fmt.Sprintf("/k/%d", j), fmt.Sprint(i))
				look()
				time.Sleep(37 * time.Millisecond)
			}
			l.depose(old)
			look()
			l.heal()
		}
		if last < entry.Time(10*time.Second) {
			t.Errorf("cluster time only reached %s", last)
		}
	})
}

func TestStalledDiskGivesUpLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t, func(o *Options) { o.DiskTimeout = 2 * time.Second }, abc...)
		old := l.leader()
		name := old.name
		grant(t, old.Node, 3, 5)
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
		l.disks[name].log.thaw()
		until(t, "the node follows the new leader", func() bool { return old.State().KV.Get("/after") != nil })
		l.settle()
		if old.State().KV.Get("/stuck") != nil {
			t.Error("an entry of the stalled leader was applied although another leader took over before it was sent")
		}
	})
}

func TestDiskLostForGoodStopsTheNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t, func(o *Options) { o.DiskTimeout = time.Second }, abc...)
		old := l.leader()
		name := old.name
		l.disks[name].log.stall()
		go func() { _, _ = old.Propose(context.Background(), entry.Noop{}) }()
		err := <-old.done
		delete(l.live, name)
		if !errors.Is(err, errDiskStalled) {
			t.Errorf("Run ended with %v", err)
		}
		l.disks[name].log.thaw() // for the goroutines of Raft, which a real process takes with it
	})
}

func TestHealth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t, func(o *Options) { o.DiskTimeout = 2 * time.Second }, abc...)
		ask := func(r *running) error {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			return r.CheckHealth(ctx)
		}
		lead := l.leader()
		for range 3 { // with and without entries since the last question
			for name, r := range l.live {
				if err := ask(r); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			}
		}
		// Alone and well is healthy: a restart would not bring the others back.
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
			t.Error("a witness whose log does not take a write says that it is healthy")
		}
		l.disks[lead.name].log.thaw()
		time.Sleep(10 * time.Second)
		if err := ask(lead); err != nil {
			t.Errorf("after the stall: %v", err)
		}
	})
}

// lines is a log that may be read while it is written.
type lines struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lines) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.b.String(), text)
}

// A write that takes as long as an election looks like one from outside. The log says
// what it was, and not more than once in ten seconds.
func TestSlowDiskIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log lines
		l := newLab(t, func(o *Options) { o.Log = slog.New(slog.NewTextHandler(&log, nil)) }, abc...)
		lead, named := l.leader(), func() int { return log.count("the disk is slow") }
		disk := l.disks[lead.name].log
		slowPut := func(d time.Duration) {
			t.Helper()
			disk.stall()
			go func() {
				time.Sleep(d)
				disk.thaw()
			}()
			put(t, lead.Node, "/k", "v")
		}
		slowPut(lead.opts.ElectionTimeout / 2)
		time.Sleep(size(2*slowEvery, time.Minute))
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
		time.Sleep(size(2*slowEvery, time.Minute))
		if got := named(); got != 2 {
			t.Errorf("later there are %d lines; the ones that were held back are one more", got)
		}
	})
}

// A witness that is alone for an hour says so sixty times, not once a second.
func TestComplaintsAreNotRepeated(t *testing.T) {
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
		if len(lines) != 2*60+1 || strings.Contains(lines[0], "repeated") || !strings.Contains(lines[2], "repeated=59") {
			t.Errorf("%d lines:\n%s\n%s", len(lines), lines[0], lines[2])
		}
	})
}
