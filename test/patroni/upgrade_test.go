//go:build integration

package patroni

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"quorate/test/lab"
	"quorate/test/qdevice"
	"quorate/witness/cluster/corosync/wire"
)

// TestRollingUpgrade replaces the witnesses of the previous release one after the
// other by those of this tree, while a database is written to, a quorum device
// is connected and a client writes keys. Nobody may notice.
func TestRollingUpgrade(t *testing.T) {
	s := witnessStack(t, t.Name(), variant{daemon: previous(t), quorum: true})
	var devices []*qdevice.Device
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	for node := uint32(1); node <= 2; node++ {
		d := qdevice.New(QuorumCluster, node, []uint32{1, 2}, s.witnesses.Qnetd()...)
		d.Dial, d.Pause = s.client.DialTCP, func() time.Duration { return 100 * time.Millisecond }
		devices = append(devices, d)
		running.Go(func() { _ = d.Run(ctx) })
	}
	voted := func() error {
		for _, d := range devices {
			if cast := d.Cast(); cast.Vote != wire.ACK {
				return fmt.Errorf("node %d casts %v: %s", d.NodeID, cast.Vote, cast.Why)
			}
		}
		return nil
	}
	s.until(t, "both nodes have their vote", voted)
	keys := &keyWrites{endpoints: s.endpoints, from: s.client}
	running.Go(func() { keys.run(ctx) })

	o := s.observe(t)
	start := time.Now()
	fresh := lab.Build(t, "cmd/witnessd")
	for _, n := range s.leaderLast(t) {
		s.restart(t, n, fresh)
		s.waitSameDigest(t) // of both versions, and it has its vote
		s.until(t, "both nodes have their vote again", voted)
	}
	s.until(t, "the feature level of this release", func() error { return s.atLevel(t) })
	s.waitSameDigest(t)
	for _, n := range s.leaderLast(t) { // and once more among equals
		s.restart(t, n, fresh)
		s.waitSameDigest(t)
	}
	o.stop()
	cancel()
	running.Wait()
	o.assertNoOutage(t, start)
	o.assertOneWriter(t)
	o.assertNoneLost(t)
	if keys.count == 0 {
		t.Fatal("no key was written")
	}
	t.Logf("ROLLING-UPGRADE keys=%d longest_gap_ms=%d (after %s), failed: %q", keys.count, keys.longest.Milliseconds(), keys.at.Sub(start).Round(time.Second), keys.failed)
	if keys.longest > bound/10 {
		t.Errorf("no key could be written for %s", keys.longest)
	}
}

// restart ends a witness as its supervisor would, and starts this program on its data.
func (s *stack) restart(t *testing.T, n *Witness, daemon string) {
	t.Helper()
	if err := s.witnesses.Stop(t.Context(), n); err != nil {
		t.Fatal(err)
	}
	n.daemon = daemon
	if err := s.witnesses.configure(n, false); err != nil {
		t.Fatal(err)
	}
	if err := s.witnesses.Start(n); err != nil {
		t.Fatal(err)
	}
}

// leaderLast are the witnesses in the order in which they are upgraded.
func (s *stack) leaderLast(t *testing.T) []*Witness {
	t.Helper()
	leader, err := s.witnesses.WaitLeader(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var out []*Witness
	for _, n := range s.witnesses.Nodes {
		if n != leader {
			out = append(out, n)
		}
	}
	return append(out, leader)
}

func (s *stack) until(t *testing.T, what string, done func() error) {
	t.Helper()
	if err := lab.Until(t.Context(), bound, what, func(context.Context) error { return done() }); err != nil {
		t.Fatal(err)
	}
}

// atLevel says whether the state uses more than the first release knew.
func (s *stack) atLevel(t *testing.T) error {
	for _, n := range s.witnesses.Nodes {
		status, err := s.witnesses.Status(t.Context(), s.client, n)
		if err != nil {
			return err
		}
		if status.Level < 2 {
			return fmt.Errorf("%s is at feature level %d", n.Name, status.Level)
		}
	}
	return nil
}

// keyWrites puts a key every 10 ms, as a client that knows all witnesses.
type keyWrites struct {
	endpoints []string
	from      *lab.Host

	count   int
	longest time.Duration
	at      time.Time
	failed  []string
}

func (k *keyWrites) run(ctx context.Context) {
	client, err := storeClient(k.from, k.endpoints...)
	if err != nil {
		return // no key is written, which fails the test
	}
	defer client.Close()
	var last time.Time
	for ctx.Err() == nil {
		pctx, cancel := context.WithTimeout(ctx, time.Second)
		_, err := client.Put(pctx, "/upgrade", fmt.Sprint(k.count))
		cancel()
		if err != nil {
			k.failed = append(k.failed, fmt.Sprintf("%s: %v", time.Now().Format(time.TimeOnly), err))
			continue
		}
		now := time.Now()
		if gap := now.Sub(last); !last.IsZero() && gap > k.longest {
			k.longest, k.at = gap, now
		}
		last = now
		k.count++
		time.Sleep(10 * time.Millisecond)
	}
}

// previous builds witnessd of the release that test/previous-release names. The
// commit stands beside the tag, since a clone need not have tags.
func previous(t *testing.T) string {
	t.Helper()
	top := root(t)
	raw, err := os.ReadFile(filepath.Join(top, "test", "previous-release"))
	if err != nil {
		t.Fatal(err)
	}
	fields := strings.Fields(string(raw))
	if len(fields) != 2 {
		t.Fatalf("test/previous-release says %q, want a tag and a commit", raw)
	}
	binary := filepath.Join(top, "out", "lab", "bin", "witnessd-"+fields[0])
	if _, err := os.Stat(binary); err == nil {
		return binary
	}
	source := filepath.Join(t.TempDir(), "source")
	if err := errors.Join(os.MkdirAll(source, 0o755), os.MkdirAll(filepath.Dir(binary), 0o755)); err != nil {
		t.Fatal(err)
	}
	script := `git -C "$1" archive "$2" | tar -x -C "$3" && cd "$3" && CGO_ENABLED=0 go build -ldflags "-X main.version=$4" -o "$5.new" ./cmd/witnessd && mv "$5.new" "$5"`
	if out, err := exec.CommandContext(t.Context(), "sh", "-c", script, "sh", top, fields[1], source, fields[0], binary).CombinedOutput(); err != nil {
		t.Fatalf("build the previous release %s: %v\n%s", fields[0], err, out)
	}
	return binary
}
