package qnetd

import (
	"context"
	"encoding/json"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/tick"
	"github.com/quorate/quorate/witness/entry"
)

// leaderContact holds the send time of the newest liveness report that a Raft leader has
// acknowledged. The age counts from sending, because the leader's knowledge of this witness may be
// that old.
type leaderContact struct {
	limit time.Duration
	at    atomic.Pointer[time.Time]
	// resumedAt is when the last interruption of the contact ended.
	resumedAt atomic.Pointer[time.Time]
}

// age returns the time since the last confirmed contact, or false if there has been none.
func (c *leaderContact) age() (time.Duration, bool) {
	at := c.at.Load()
	if at == nil {
		return 0, false
	}
	return time.Since(*at), true
}

// isFresh reports whether this witness may answer heartbeats (echo requests), which renew a
// client's vote. Without recent contact, the leader may already have given that vote to another
// partition. A process that was paused finds its contact stale, because the monotonic clock kept
// running.
func (c *leaderContact) isFresh() bool {
	age, ok := c.age()
	return ok && age < c.limit
}

// aliveReport is the liveness report that each witness sends to the Raft leader.
type aliveReport struct {
	Boot uint64 `json:"boot"`
	// Contact is how long the witness answers heartbeats after this report.
	Contact time.Duration `json:"contact"`
}

// reportInterval returns the time between two successful liveness reports.
func (s *Server) reportInterval() time.Duration { return min(time.Second, s.ContactTimeout/4) }

// runAliveReports sends liveness reports to the Raft leader until ctx ends, so that the leader does
// not expire this witness's sessions. It retries a failed report quickly.
func (s *Server) runAliveReports(ctx context.Context) error {
	raw, err := json.Marshal(aliveReport{Boot: s.boot, Contact: s.ContactTimeout})
	if err != nil {
		return err
	}
	for {
		wait := 50 * time.Millisecond
		if s.reportOnce(ctx, raw) {
			wait = tick.Until(s.reportInterval())
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(wait):
		}
	}
}

// reportOnce sends one liveness report, and returns whether the leader acknowledged it. On success,
// it refreshes the leader contact.
func (s *Server) reportOnce(ctx context.Context, raw []byte) bool {
	leader, _ := s.Node.Leader()
	if leader == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, max(s.ContactTimeout/3, 300*time.Millisecond))
	defer cancel()
	panics.Go(func() { s.cancelOnLeaderChange(ctx, leader, cancel) })
	sent := time.Now()
	if _, err := s.Node.Call(ctx, leader, AliveMethod, raw); err != nil {
		return false
	}
	s.contact.confirm(sent)
	return true
}

// cancelOnLeaderChange cancels a report as soon as a different leader is known. An isolated leader
// may never respond, and the contact would become stale during the wait.
func (s *Server) cancelOnLeaderChange(ctx context.Context, leader string, cancel context.CancelFunc) {
	ticker := time.NewTicker(50 * time.Millisecond)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if current, _ := s.Node.Leader(); current != leader && current != "" {
			cancel()
			return
		}
	}
}

// HandleAlive serves [AliveMethod] on the Raft leader, and returns an error on any other witness.
// It takes the time of the report first, and verifies its leadership afterwards. Any later leader
// therefore starts its timeouts after that time.
func (s *Server) HandleAlive(ctx context.Context, from string, req []byte) ([]byte, error) {
	var r aliveReport
	if err := json.Unmarshal(req, &r); err != nil {
		return nil, &entry.Error{
			Code: entry.CodeInvalid,
			Msg:  "cannot decode the liveness report of a witness: " + err.Error(),
		}
	}
	if !s.Node.IsLeader() {
		return nil, entry.ErrNoQuorum
	}
	now := time.Now()
	if err := s.Node.VerifyLeader(ctx); err != nil {
		return nil, err
	}
	s.expirer.RecordAlive(from, r.Boot, r.Contact, now)
	return []byte("{}"), nil
}
