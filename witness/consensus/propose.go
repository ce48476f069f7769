package consensus

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/entry"
)

const (
	leaderWait     = 2 * time.Second // leaderWait is how long a request waits for a leader to appear.
	requestTimeout = 3 * time.Second // requestTimeout limits a whole request. Patroni allows each node 3.3 s.
	retryPause     = 20 * time.Millisecond
)

// maxCommand limits the size of one log entry in bytes. An etcd request may have 1.5 MiB, and grows
// by a third in JSON.
const maxCommand = 8 << 20

// These are the internal calls that this package handles itself.
const (
	methodTerm       = "node.term"
	methodHello      = "node.hello"
	methodPropose    = "node.propose"
	methodReadIndex  = "node.read-index"
	methodKeepAlive  = "node.keep-alive"
	methodRenew      = "node.renew"
	methodTimeToLive = "node.time-to-live"
	methodMember     = "node.member"
)

// ownHandlers returns the handlers of this package's internal calls, by method name.
func (n *Node) ownHandlers() map[string]Handler {
	return map[string]Handler{
		methodTerm:       n.handleTerm,
		methodHello:      n.handleHello,
		methodSkip:       n.handleSkipStatus,
		methodRecall:     n.handleRollbackInquiry,
		methodPropose:    n.handlePropose,
		methodReadIndex:  n.handleReadIndex,
		methodKeepAlive:  n.handleKeepAlive,
		methodRenew:      n.handleRenew,
		methodTimeToLive: n.handleTimeToLive,
		methodMember:     n.handleMembershipRequest,
	}
}

// Propose commits a command and returns the result of applying it. An error in that result is also
// returned as the error. Without a leader, Propose fails after about two seconds.
//
// A follower forwards the command to the leader, and never repeats it if it may have been executed.
// A no-quorum error can therefore mean that the command was or will be applied, and the message
// says so.
//
// Raft's remedy for repeated commands is a session with serial numbers for each client (Raft thesis
// 6.3). This log has no sessions. As with etcd, the caller is told that the outcome is unknown, and
// must protect its command with a comparison if it wants to repeat it.
func (n *Node) Propose(ctx context.Context, cmd entry.Command) (witness.Result, error) {
	var res witness.Result
	cmd = witness.Attribute(ctx, cmd)
	// The stamp is empty, because only the leader's clock is written to the log.
	raw, err := witness.EncodeCommand(cmd, entry.Stamp{})
	if err != nil {
		return res, err
	}
	err = n.runOnLeader(ctx, atMostOnce, methodPropose, raw, func(ctx context.Context, lead *leadership) error {
		var err error
		res, err = n.commitCommand(ctx, lead, n.runningRaft(), cmd)
		return err
	}, func(resp []byte) error { return json.Unmarshal(resp, &res) })
	return res, proposalError(res, err)
}

// proposalError returns err if the proposal was not committed, and otherwise the error from
// applying it. It avoids turning a nil *entry.Error into a non-nil error.
func proposalError(res witness.Result, err error) error {
	if err == nil && res.Err != nil {
		return res.Err
	}
	return err
}

// ProposeLocal is like Propose, for commands that only a leader may issue, such as failover
// decisions. It never forwards the command, and fails immediately on a node that is not the leader.
// It also fails while the leader has no contact with the majority, and shortly afterwards.
//
// A conclusion that a leader has drawn from its own view of time must not be committed by a
// successor, which may have heard from the primary since.
func (n *Node) ProposeLocal(ctx context.Context, cmd entry.Command) (witness.Result, error) {
	lead := n.activeLeadership()
	if lead == nil || n.isInSilenceGrace() {
		return witness.Result{}, errNotLeading
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	res, err := n.commitCommand(ctx, lead, n.runningRaft(), cmd)
	if errors.Is(err, errNotExecuted) {
		err = errNotLeading
	}
	return res, proposalError(res, err)
}

// retryPolicy says whether a request may be sent again when its outcome is unknown.
type retryPolicy bool

const (
	atMostOnce retryPolicy = false // atMostOnce forbids a retry, because the request may have been executed.
	// idempotent allows a retry, because executing the request twice does no harm.
	idempotent retryPolicy = true
)

// runOnLeader executes a request on the Raft leader, within requestTimeout. If this node is the
// leader, it calls local. Otherwise it sends req to the leader, and passes the response to remote.
// It retries as long as the request certainly had no effect, or is idempotent.
func (n *Node) runOnLeader(ctx context.Context, policy retryPolicy, method string, req []byte,
	local func(context.Context, *leadership) error, remote func([]byte) error,
) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return n.retryOnLeader(ctx, policy, method, req, local, remote)
}

// retryOnLeader is runOnLeader without the overall timeout. It starts new attempts for up to
// leaderWait, and then returns entry.ErrNoQuorum.
func (n *Node) retryOnLeader(ctx context.Context, policy retryPolicy, method string, req []byte,
	local func(context.Context, *leadership) error, remote func([]byte) error,
) error {
	giveUp := time.Now().Add(leaderWait)
	for {
		err := n.tryLeader(ctx, method, req, local, remote)
		mayRetry := errors.Is(err, errNotExecuted) || policy == idempotent && errors.Is(err, entry.ErrNoQuorum)
		if !mayRetry {
			return err
		}
		if time.Now().After(giveUp) || !retry.Sleep(ctx, retryPause) {
			return entry.ErrNoQuorum
		}
	}
}

// tryLeader makes one attempt to execute a request, locally if this node is the leader, and
// otherwise by forwarding it. The error wraps errNotExecuted if the request certainly had no
// effect. After any other error, the request may have been executed.
func (n *Node) tryLeader(ctx context.Context, method string, req []byte,
	local func(context.Context, *leadership) error, remote func([]byte) error,
) error {
	// If this node was elected but is not ready yet, wait for it, because there is no other leader
	// to ask.
	if n.leadership.Load() != nil {
		lead, err := n.awaitActiveLeadership(ctx)
		if err != nil {
			return err
		}
		return local(ctx, lead)
	}
	// leaderBelief holds a context that ends when this node sees a change of the leader. It is
	// loaded before the name, so that a leader change in between ends this attempt.
	belief := n.leaderBelief.Load()
	name, _ := n.Leader()
	if name == "" || name == n.opts.Name {
		return errNotExecuted
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(belief.ctx, func() {
		// A former leader may never respond. The name is compared, because a late signal may be
		// about the change that brought the current leader.
		if now, _ := n.Leader(); now != name {
			cancel()
		}
	})()
	n.metrics.forwards.WithLabelValues(method).Inc()
	resp, err := n.rpcClient.call(ctx, name, method, req)
	switch {
	case errors.Is(err, errNotExecuted):
		return err
	case err != nil:
		return asNoQuorum(err, "the request may or may not take effect, because the Raft leader %q did not respond. "+
			"Check the result before you repeat the request. Cause: %v", name, err)
	}
	if err := remote(resp); err != nil {
		return fmt.Errorf("cannot read the response of the Raft leader %q: %w", name, err)
	}
	return nil
}

// awaitActiveLeadership waits up to leaderWait until the leadership of this node is active, and
// returns it. It returns errNotExecuted if the node is not the leader, is out of service, or does
// not become ready in time.
//
// A new leader has all committed entries, but does not know which entries those are until it has
// committed one in its own term (Raft thesis 6.4).
func (n *Node) awaitActiveLeadership(ctx context.Context) (*leadership, error) {
	lead := n.leadership.Load()
	if lead == nil || !n.InService() {
		return nil, errNotExecuted
	}
	wait, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	select {
	case <-lead.ready:
		return lead, nil
	case <-lead.ctx.Done():
	case <-wait.Done():
	}
	return nil, errNotExecuted
}

// handlePropose stamps and commits a command that a follower has forwarded. It rejects commands
// that only the leader itself may propose.
func (n *Node) handlePropose(ctx context.Context, from string, req []byte) ([]byte, error) {
	cmd, _, err := witness.DecodeCommand(req)
	if err != nil {
		return nil, &entry.Error{Code: entry.CodeInvalid, Msg: err.Error()}
	}
	// These commands are conclusions that one leader draws from its own clock or its own contacts,
	// so they are not valid under another leader.
	switch cmd.(type) {
	case cluster.LeaseExpire, cluster.LeaseCheckpoint, corosync.QnetdExpire, entry.Bootstrap, entry.FeatureLevelCmd,
		witness.Restore,
		entry.Skipped:
		return nil, &entry.Error{
			Code: entry.CodeRefused,
			Msg: "internal error: another witness forwarded the leader-only command `" +
				witness.CommandName(cmd) + "`. Report this as a bug",
		}
	}
	if _, ok := cmd.(entry.Noop); ok {
		// The fields are cleared, because only a new leader may state how long there was no leader.
		cmd = entry.Noop{}
	}
	lead, err := n.awaitActiveLeadership(ctx)
	if err != nil {
		return nil, err
	}
	res, err := n.commitCommand(ctx, lead, n.runningRaft(), cmd)
	if err != nil {
		return nil, err
	}
	// The follower's client may read next, and would wait there for this entry.
	n.commits.notifyCommit(from, res.Index)
	return json.Marshal(res)
}

// commitCommand runs on the leader. It appends a command under the given leadership, waits until
// the command is applied, and returns the result. The error wraps errNotExecuted if the entry was
// certainly not appended and the request may be retried. After a no-quorum error, the entry may
// still be committed.
func (n *Node) commitCommand(
	ctx context.Context, lead *leadership, raftNode *raft.Raft, cmd entry.Command,
) (witness.Result, error) {
	var none witness.Result
	// The command is rejected before it reaches the log, because a witness stops at a committed
	// entry that it cannot decode.
	if need, current := witness.RequiredFeatureLevel(cmd), n.State().FeatureLevel; need > current {
		return none, n.featureNotEnabledError(need, current)
	}
	if witness.IsAttributable(cmd) {
		// An operator or a client is waiting for this command. Without a quorum, its entry would
		// stay in the log, and be executed later when the author no longer expects it.
		if _, err := n.verifyLeadership(ctx, lead); err != nil {
			return none, fmt.Errorf("%w: %w", errNotExecuted, err)
		}
	}
	done := func() {}
	if leaseGrant, ok := cmd.(cluster.LeaseGrant); ok {
		// The TTL is raised before the command reaches the log, so that all witnesses store the
		// same TTL whatever their timeouts are.
		leaseGrant.TTL = max(leaseGrant.TTL, n.minLeaseTTL())
		cmd = leaseGrant
		if err := lead.beginGrant(ctx, leaseGrant.ID); err != nil {
			return none, err
		}
		done = func() { lead.lessor.FinishGrant(leaseGrant.ID) }
	}
	future, err := n.enqueueCommand(ctx, lead, raftNode, cmd)
	if err != nil {
		done()
		return none, err
	}
	// done runs when the outcome of the entry is known, and not when the caller gives up. Until
	// then, an expiry of the same lease ID must stay out of the log.
	err = n.awaitFuture(ctx, future, done)
	switch {
	case err == nil:
		res, ok := future.Response().(witness.Result)
		if !ok {
			return none, &entry.Error{
				Code: entry.CodeInternal,
				Msg: fmt.Sprintf("internal error: the command %s returned a result of the unexpected type %T. "+
					"Report this as a bug",
					witness.CommandName(cmd), future.Response()),
			}
		}
		return res, nil
		// Raft returns these three errors before it appends the entry. After ErrLeadershipLost, in
		// contrast, the entry is in the log, and the next leader may commit it.
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress),
		errors.Is(err, raft.ErrEnqueueTimeout):
		return none, fmt.Errorf("%w: %w", errNotExecuted, err)
	}
	return none, asNoQuorum(err,
		"the request may or may not take effect, because no quorum of witnesses confirmed it. "+
			checkResultAdvice+"Cause: %v", err)
}

// checkResultAdvice tells a client what to do if the outcome of its request is unknown.
const checkResultAdvice = "Check the result before you repeat the request. "

// backgroundCause returns the text to log when a proposal of the witness itself has failed. It omits
// the part of the error that addresses a client.
func backgroundCause(err error) string {
	if _, cause, found := strings.Cut(err.Error(), checkResultAdvice+"Cause: "); found {
		return "no quorum of witnesses confirmed the write, but it may still take effect. Cause: " + cause
	}
	return err.Error()
}

// enqueueCommand stamps a command with the cluster time and the wall time, and passes it to Raft.
// Up to maxQueued callers may do so concurrently, so stamps increase in log order except for the
// time that they wait here together.
func (n *Node) enqueueCommand(
	ctx context.Context, lead *leadership, raftNode *raft.Raft, cmd entry.Command,
) (raft.ApplyFuture, error) {
	select {
	case n.proposalSlots <- struct{}{}:
		defer func() { <-n.proposalSlots }()
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", errNotExecuted, ctx.Err())
	}
	// A command must not be stamped with the clock of a leadership that has ended.
	if raftNode == nil || n.leadership.Load() != lead {
		return nil, errNotExecuted
	}
	raw, err := witness.EncodeCommand(cmd, entry.Stamp{Time: lead.clock.now(), Wall: n.opts.wall().UnixMilli()})
	if err != nil {
		return nil, err
	}
	if len(raw) > maxCommand {
		return nil, &entry.Error{
			Code: entry.CodeExhausted,
			Msg: fmt.Sprintf("the change is too large for the Raft log (%d bytes, limit %d). "+
				"Split it into smaller changes", len(raw), maxCommand),
		}
	}
	wait := requestTimeout
	if d, ok := ctx.Deadline(); ok {
		// The minimum is a millisecond, because Raft treats 0 as no limit.
		wait = max(time.Until(d), time.Millisecond)
	}
	return raftNode.Apply(raw, wait), nil
}

// beginGrant waits until no expiry of the same lease ID is being committed, and then registers the
// grant with the lessor, which tracks the lease deadlines on the leader. Otherwise the expiry of
// the old lease could follow the grant in the log, and end the new lease. After a nil result, the
// caller must call FinishGrant on the lessor.
func (l *leadership) beginGrant(ctx context.Context, id int64) error {
	for {
		wait := l.lessor.StartGrant(id)
		if wait == nil {
			return nil
		}
		select {
		case <-wait:
		case <-l.ctx.Done():
			return errNotExecuted
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", errNotExecuted, ctx.Err())
		}
	}
}
