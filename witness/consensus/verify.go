package consensus

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness/entry"
)

// never is the age of something that has not happened.
const never = time.Duration(math.MaxInt64)

// errNotLeading means that this node is not the leader, or cannot confirm that it still is.
var errNotLeading = &entry.Error{
	Code: entry.CodeNoQuorum,
	Msg:  "this witness is not the Raft leader, or cannot confirm that it still is. Try again",
}

// verifier batches leadership verifications into rounds. A caller that arrives while a round is in
// progress waits for the next round, which starts after its call.
//
// Joining the round in progress would be unsafe, because its responses may be older than the call.
// A caller waits for at most two round trips, however many callers there are.
type verifier struct {
	mu      sync.Mutex
	next    *verificationRound // next is the round that callers are waiting for, or nil.
	running bool               // running is set while the goroutine of runVerificationRounds exists.

	// recentResponders lists voters, with the most recent responder first. Only the round in
	// progress uses it.
	recentResponders []string
}

// verificationRound is one query to a majority of the voters. start and err may be read once done
// is closed.
type verificationRound struct {
	done  chan struct{}
	start time.Time
	err   error
}

// VerifyLeader returns nil if this node was the leader at some moment after the call began.
// Otherwise it returns a no-quorum error.
//
// It does not use raft.VerifyLeader, which counts every acknowledgement that is read after the
// call, including one that a follower sent before it (raft v1.8.0, replication.go:
// updateLastAppended and heartbeat call notifyAll). A leader that was deposed in between could then
// still respond to clients. Here, a majority of the voters is queried after the call, and must
// report a term that is not higher than ours. A leader of a later term needs the votes of a
// majority in that term, so none existed yet.
func (n *Node) VerifyLeader(ctx context.Context) error {
	lead := n.leadership.Load()
	if lead == nil {
		return errNotLeading
	}
	_, err := n.verifyLeadership(ctx, lead)
	return err
}

// verifyLeadership implements [Node.VerifyLeader] for the given leadership. It waits for the next
// verification round, and returns the time at which that round began.
func (n *Node) verifyLeadership(ctx context.Context, lead *leadership) (time.Time, error) {
	v := &n.verifier
	v.mu.Lock()
	if v.next == nil {
		v.next = &verificationRound{done: make(chan struct{})}
	}
	round := v.next
	if !v.running {
		if !n.background.start(n.runVerificationRounds) {
			v.mu.Unlock()
			return time.Time{}, errNotLeading
		}
		v.running = true
	}
	v.mu.Unlock()
	select {
	case <-round.done:
	case <-ctx.Done():
		return time.Time{}, errNotLeading
	}
	if round.err != nil {
		return time.Time{}, round.err
	}
	// The round may have verified a later leadership of this node, which has other lease deadlines
	// than lead.
	if n.leadership.Load() != lead {
		return time.Time{}, errNotLeading
	}
	return round.start, nil
}

// runVerificationRounds runs one round after the other, until no caller is waiting.
func (n *Node) runVerificationRounds() {
	v := &n.verifier
	for {
		v.mu.Lock()
		round := v.next
		v.next = nil
		if round == nil {
			v.running = false
			v.mu.Unlock()
			return
		}
		v.mu.Unlock()
		// The start is recorded before anything is sent. The verification holds for this moment,
		// however late the responses are read.
		round.start = time.Now()
		round.err = panics.Try(n.confirmWithQuorum)
		outcome := "ok"
		if round.err != nil {
			outcome = "failed"
		} else {
			// ContactAge counts from this time.
			n.verifiedAt.Store(&round.start)
		}
		n.metrics.rounds.WithLabelValues(outcome).Inc()
		close(round.done)
	}
}

// slowVoterDivisor divides the election timeout to give the time after which a queried voter counts
// as slow.
const slowVoterDivisor = 20

// confirmWithQuorum asks the voters for their Raft term. It returns nil if a majority, including
// this node, has no term above that of the current leadership.
//
// It first queries only as many voters as it needs, preferring those that responded most recently.
// It queries all others as soon as one fails or is slow. In normal operation, this saves half of
// the messages.
func (n *Node) confirmWithQuorum() error {
	lead, raftNode := n.leadership.Load(), n.runningRaft()
	if lead == nil || raftNode == nil || !n.InService() {
		return errNotLeading
	}
	voters := votersOf(raftNode)
	needed := len(voters)/2 + 1
	// The leader counts its own vote only if it has one. It has none while its own removal is in
	// progress (Raft thesis 4.2.2).
	if i := slices.Index(voters, n.opts.Name); i >= 0 {
		voters = slices.Delete(voters, i, i+1)
		needed--
	}
	recent := n.verifier.recentResponders
	slices.SortStableFunc(voters, func(a, b string) int {
		return cmp.Compare(indexOrLen(recent, a), indexOrLen(recent, b))
	})

	ctx, cancel := context.WithTimeout(lead.ctx, max(n.opts.ElectionTimeout, 300*time.Millisecond))
	defer cancel()
	type answer struct {
		name string
		err  error
	}
	// The channel has space for all responses, so those that arrive after the majority do not block
	// their goroutines.
	answers := make(chan answer, len(voters))
	waiting := 0
	// ask queries the next count voters, and removes them from voters. It returns false during a
	// shutdown.
	ask := func(count int) bool {
		for ; count > 0; count-- {
			name := voters[0]
			voters = voters[1:]
			waiting++
			if !n.runOnWorker(lead, func() { answers <- answer{name, n.checkVoterTerm(ctx, name, lead.term)} }) {
				return false
			}
		}
		return true
	}
	if !ask(min(needed, len(voters))) {
		return errNotLeading
	}
	late := time.NewTimer(n.opts.ElectionTimeout / slowVoterDivisor)
	defer late.Stop()
	for needed > 0 {
		// Fail early if even all remaining voters together would not make a majority.
		if needed > waiting+len(voters) {
			return errNotLeading
		}
		askAll := false
		select {
		case a := <-answers:
			waiting--
			switch {
			case a.err == nil:
				needed--
				n.verifier.recordResponder(a.name)
				// One higher term fails the round, although a majority might still agree. Raft
				// steps down as soon as it contacts that voter.
			case errors.Is(a.err, errDeposed):
				return errNotLeading
			default:
				askAll = true
			}
		case <-late.C:
			askAll = true
		case <-ctx.Done():
			return errNotLeading
		}
		if askAll && !ask(len(voters)) {
			return errNotLeading
		}
	}
	// This node's own confirmation comes last: it must still be the leader, in the same term.
	if raftNode.State() != raft.Leader || raftNode.CurrentTerm() != lead.term {
		return errNotLeading
	}
	return nil
}

// recordResponder moves a voter to the front of recentResponders, so that the next round queries it
// first.
func (v *verifier) recordResponder(name string) {
	others := slices.DeleteFunc(v.recentResponders, func(other string) bool { return other == name })
	v.recentResponders = slices.Insert(others, 0, name)
}

// indexOrLen returns the index of name in list, or len(list) if it is missing, so that missing
// names sort last.
func indexOrLen(list []string, name string) int {
	if i := slices.Index(list, name); i >= 0 {
		return i
	}
	return len(list)
}

// runOnWorker runs f on an idle worker of the leadership, or else in a new goroutine. Workers are
// preferred, because a new goroutine would first have to grow its stack. It returns false during a
// shutdown.
func (n *Node) runOnWorker(lead *leadership, f func()) bool {
	select {
	case lead.work <- f:
		return true
	default:
		return n.background.start(f)
	}
}

// workers is the number of worker goroutines of a leadership.
const workers = 4

// serveWork runs the functions from runOnWorker until the leadership ends.
func (l *leadership) serveWork() {
	for {
		select {
		case f := <-l.work:
			_ = panics.Catch(f)
		case <-l.ctx.Done():
			return
		}
	}
}

var errDeposed = errors.New(
	"this witness is no longer the Raft leader, because another witness has started a newer election",
)

// checkVoterTerm asks the named voter for its Raft term. It returns errDeposed if that is higher
// than term, and another error if the voter gives no valid response.
func (n *Node) checkVoterTerm(ctx context.Context, name string, term uint64) error {
	resp, err := n.rpcClient.callOrDisconnect(ctx, name, methodTerm, nil)
	if err != nil {
		return err
	}
	if len(resp) != 8 {
		return errors.New("another witness sent a malformed response")
	}
	// A lower term confirms the leadership as well as an equal one, because that voter has not
	// voted in a later election.
	if binary.BigEndian.Uint64(resp) > term {
		return errDeposed
	}
	return nil
}

// handleTerm returns this node's current Raft term to a leader that is verifying its leadership.
// Raft stores a term before it votes in it, so the result covers every vote of this node.
func (n *Node) handleTerm(context.Context, string, []byte) ([]byte, error) {
	raftNode := n.runningRaft()
	// A suspended witness confirms no leader, because the leader's state is as doubtful as its own.
	if raftNode == nil || !n.InService() {
		return nil, errNotExecuted
	}
	return binary.BigEndian.AppendUint64(nil, raftNode.CurrentTerm()), nil
}

// votersOf returns the names of the voters in the latest Raft configuration in the log, which is
// the configuration that elections use.
func votersOf(r *raft.Raft) []string {
	var out []string
	for _, s := range r.GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter {
			out = append(out, string(s.ID))
		}
	}
	return out
}

// ContactAge returns the time since the last confirmed contact with a quorum, which is an estimate
// of the age of [Node.State]. It returns the maximum Duration if there was no contact. A caller that
// needs the current state must use [Node.Barrier].
//
// On an active leader, it is the time since a verification round or the first entry of the term
// confirmed the leadership, and is reported as 0 up to one election timeout. On other nodes, it is
// the time since the leader was last heard, provided that the state has caught up since contact was
// last lost.
func (n *Node) ContactAge() time.Duration {
	if n.IsLeader() {
		if age := time.Since(*n.verifiedAt.Load()); age > n.opts.ElectionTimeout {
			return age
		}
		return 0
	}
	return max(n.leaderContactAge(), n.stateStaleness())
}
