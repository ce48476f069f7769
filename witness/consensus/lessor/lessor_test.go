package lessor

import (
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// stateWithLeases returns a state in which leases with a TTL of 10 s were granted by log entries.
func stateWithLeases(t *testing.T, ids ...int64) *witness.State {
	t.Helper()
	l := memlog.New()
	for _, id := range ids {
		l.Must(t, cluster.LeaseGrant{ID: id, TTL: 10})
	}
	return l.State()
}

// A primary that has asked to delete its leader key must not promote again with the same lease.
func TestLeaseIsNotRenewedDuringRelease(t *testing.T) {
	log := memlog.New()
	log.SetUpPatroni(t, "")
	l := New(time.Second)
	l.Promote(time.Now(), log.State())
	_, _ = log.Apply(cluster.Txn{Req: memlog.ReleaseLeaderKeyTxn("pg1"), Remote: true})
	if got := l.Renew(time.Now(), log.State(), 1); got.TTL != 0 {
		t.Errorf("the lease of the primary is renewed for %d s", got.TTL)
	}
	if got := l.Renew(time.Now(), log.State(), 2); got.TTL == 0 {
		t.Error("the lease of a standby is not renewed")
	}
}

// TestLessor checks that expiry, renewal and grant of the same lease ID exclude each other.
func TestLessor(t *testing.T) {
	t0 := time.Now()
	at := func(sec float64) time.Time { return t0.Add(time.Duration(sec * float64(time.Second))) }
	s := stateWithLeases(t, 1, 2)
	l := New(time.Second)
	l.Promote(t0, s)

	if ids, _ := l.StartExpiry(at(10.9), s); len(ids) != 0 {
		t.Fatalf("due %v before TTL + election timeout after a promotion", ids)
	}
	if got := l.Renew(at(10.9), s, 1); got.TTL != 10 || got.Wait != nil || got.CheckpointReset != nil {
		t.Fatalf("renewal: %d, %v", got.TTL, got.Wait)
	}
	ids, _ := l.StartExpiry(at(11), s)
	if len(ids) != 1 || ids[0] != 2 {
		t.Fatalf("due %v, want lease 2", ids)
	}
	if again, _ := l.StartExpiry(at(12), s); len(again) != 0 {
		t.Errorf("lease is due twice: %v", again)
	}
	got := l.Renew(at(12), s, 2)
	ttl, wait := got.TTL, got.Wait
	if ttl != 0 || wait == nil {
		t.Fatalf("renewal of an expiring lease: %d, %v; want to wait", got.TTL, got.Wait)
	}
	if l.StartGrant(2) == nil {
		t.Error("the id of an expiring lease was given away")
	}
	l.FinishExpiry(ids)
	<-wait
	if got := l.Renew(at(12), s, 2); got.TTL != 10 || got.Wait != nil || got.CheckpointReset != nil {
		t.Errorf("after an expiry that failed: %d, %v", got.TTL, got.Wait)
	}
	if l.StartGrant(2) != nil {
		t.Error("grant has to wait for nothing")
	}
	if ids, _ := l.StartExpiry(at(60), s); len(ids) != 1 || ids[0] != 1 {
		t.Errorf("due %v while id 2 is being granted, want only 1", ids)
	}
	l.FinishGrant(2)
	if ids, _ := l.StartExpiry(at(60), s); len(ids) != 1 || ids[0] != 2 {
		t.Errorf("due %v after the grant, want 2", ids)
	}
	if left, _, ok := l.Info(at(60), stateWithLeases(t), 1); ok || left != 0 {
		t.Error("a lease that is gone has time left")
	}
}

func TestLessorGivesFullTimeAfterAPause(t *testing.T) {
	t0, s, l := time.Now(), stateWithLeases(t, 1), New(time.Second)
	l.Promote(t0, s)
	resumed := t0.Add(40 * time.Second)
	l.Resume(resumed, s)
	if ids, _ := l.StartExpiry(resumed.Add(10*time.Second), s); len(ids) != 0 {
		t.Errorf("due %v before a full TTL since the pause", ids)
	}
}

func TestDeadLeaseIsNeitherRenewedNorExpired(t *testing.T) {
	s := stateWithLeases(t, 1)
	dead := must.Get(s.KV.MarkLeaseDead(1))(t)
	c := *s
	c.KV = dead
	l := New(time.Second)
	if got := l.Renew(time.Now(), &c, 1); got.TTL != 0 || got.Wait != nil || got.CheckpointReset != nil {
		t.Errorf("renewal of a dead lease: %d, %v", got.TTL, got.Wait)
	}
	if ids, _ := l.StartExpiry(time.Now().Add(time.Hour), &c); len(ids) != 0 {
		t.Errorf("a dead lease is due again: %v", ids)
	}
	if left, _, ok := l.Info(time.Now(), &c, 1); left != 0 || !ok {
		t.Errorf("dead lease: %s left, %v", left, ok)
	}
}

func TestSecondsDoNotOverflow(t *testing.T) {
	now := time.Now()
	if d := now.Add(ttlDuration(9_000_000_000)); !d.After(now.Add(24 * time.Hour)) {
		t.Errorf("deadline of the longest lease is %s", d)
	}
}

// Under overload, only a lease that has never been renewed under this leader gets checkpoints. They
// prevent frequent elections from keeping it alive.
func TestCheckpointsUnderOverload(t *testing.T) {
	const renewed, abandoned = 1, 2
	t0 := time.Now()
	s := stateWithLeases(t, renewed, abandoned)
	l := New(time.Second)
	l.Promote(t0, s)
	l.Renew(t0, s, renewed)
	checkpoints := l.StartCheckpoints(t0.Add(4*time.Second), s, true)
	if len(checkpoints) != 1 || checkpoints[0].ID != abandoned {
		t.Fatalf("got the checkpoints %v during the overload, want one of lease %d", checkpoints, abandoned)
	}
	l.FinishCheckpoints(checkpoints)
	if checkpoints = l.StartCheckpoints(t0.Add(6*time.Second), s, false); len(checkpoints) != 2 {
		t.Errorf("got the checkpoints %v after the overload, want one of each lease", checkpoints)
	}
}

// TestLessorCheckpoints checks when checkpoints are written, how the next leader uses them, and
// that a renewal resets them before it is acknowledged.
func TestLessorCheckpoints(t *testing.T) {
	t0 := time.Now()
	at := func(sec float64) time.Time { return t0.Add(time.Duration(sec * float64(time.Second))) }
	s := stateWithLeases(t, 1, 2)
	l := New(time.Second)
	l.Promote(t0, s)
	l.Renew(at(3), s, 2)
	if got := l.StartCheckpoints(at(3.7), s, false); len(got) != 0 {
		t.Fatalf("marks %v before 3/8 of the TTL", got)
	}
	checkpoints := l.StartCheckpoints(at(4), s, false)
	if len(checkpoints) != 1 || checkpoints[0].ID != 1 || checkpoints[0].RemainingMS != 6000 {
		t.Fatalf("marks %v; want lease 1 with 6 s, without the margin", checkpoints)
	}
	if got := l.Renew(at(4), s, 1); got.Wait == nil {
		t.Fatalf("renewed while the mark is being written: %+v", got)
	}
	if got := l.StartCheckpoints(at(5.9), s, false); len(got) != 0 {
		t.Fatalf("two marks of one lease under way: %v", got)
	}
	s, res, _ := s.Apply(entry.Entry{
		Index: s.Index + 1,
		Term:  1,
		Cmd:   cluster.LeaseCheckpoint{Remaining: checkpoints, Term: 1},
	})
	if res.Err != nil {
		t.Fatal(res.Err)
	}
	l.FinishCheckpoints(checkpoints)

	// A new leader counts from the checkpoint, or from the full TTL if there is no checkpoint.
	other := New(time.Second)
	other.Promote(at(5), s)
	if left, _, _ := other.Info(at(5), s, 1); left != 7020*time.Millisecond {
		t.Errorf("the next leader gives %s, want the 6 s that were left, a margin of 1 s and 20 ms of drift", left)
	}
	if left, _, _ := other.Info(at(5), s, 2); left != 11*time.Second {
		t.Errorf("the next leader gives %s to a lease without a mark", left)
	}
	if got := other.Renew(at(6), s, 1); got.CheckpointReset == nil || got.TTL != 0 {
		t.Errorf("the next leader answered a renewal before it reset the checkpoint: %+v", got)
	}

	// A renewal at the first leader must reset the checkpoint too. That reset does not cover a
	// checkpoint that is written in the meantime.
	got := l.Renew(at(6), s, 1)
	if got.CheckpointReset == nil || got.TTL != 0 {
		t.Fatalf("renewal of a marked lease: %+v", got)
	}
	later := l.StartCheckpoints(at(9.8), s, false)
	l.FinishCheckpoints(later)
	l.FinishCheckpointResets([]CheckpointReset{*got.CheckpointReset})
	if got = l.Renew(at(9.9), s, 1); got.CheckpointReset == nil {
		t.Fatalf("the later mark was forgotten: %+v", got)
	}
	l.FinishCheckpointResets([]CheckpointReset{*got.CheckpointReset})
	if got = l.Renew(at(9.9), s, 1); got.TTL != 10 {
		t.Errorf("got %+v for a renewal after the checkpoint was reset, want a TTL of 10", got)
	}
	// After a pause, a lease gets its full TTL even if it has a checkpoint.
	other.Resume(at(50), s)
	if left, _, _ := other.Info(at(50), s, 1); left != 11*time.Second {
		t.Errorf("%s left after a pause", left)
	}
}

// TestLeasesAreCheckedOnlyWhenDue checks that a lease is not scheduled for a check before its
// first checkpoint is due.
func TestLeasesAreCheckedOnlyWhenDue(t *testing.T) {
	s, l, now := witness.New(), New(time.Second), time.Now()
	for id := range int64(1000) {
		s, _, _ = s.Apply(entry.Entry{
			Index: s.Index + 1,
			Term:  1,
			Cmd:   cluster.LeaseGrant{ID: id + 1, TTL: 30 + 100*min(id, 1)},
		})
	}
	l.StartExpiry(now, s)
	early := l.schedule.PopDue(now.Add(10 * time.Second))
	late := l.schedule.PopDue(now.Add(30 * time.Second))
	if len(early) != 0 || len(late) != 1 {
		t.Errorf("%d leases would be checked within 10 s and %d within 30 s, want 0 and 1", len(early), len(late))
	}
}
