package consensus

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/entry"
)

const (
	leaderWait  = 2 * time.Second // how long a request waits for a leader to appear
	requestTime = 3 * time.Second // and how long it takes at most; Patroni gives a node 3.3 s
	retryPause  = 20 * time.Millisecond
)

// maxCommand bounds one log entry in bytes; the etcd limit of a request is
// 1.5 MiB, in JSON a third more.
const maxCommand = 8 << 20

// The internal calls of this package.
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

func (n *Node) ownHandlers() map[string]Handler {
	return map[string]Handler{
		methodTerm:       n.answerTerm,
		methodHello:      n.answerHello,
		methodSkip:       n.answerSkip,
		methodRecall:     n.answerRecall,
		methodPropose:    n.answerPropose,
		methodReadIndex:  n.answerReadIndex,
		methodKeepAlive:  n.answerKeepAlive,
		methodRenew:      n.answerRenew,
		methodTimeToLive: n.answerTimeToLive,
		methodMember:     n.answerMember,
	}
}

// Propose commits a command and returns what applying it answered. On a
// follower it is sent on to the leader once; after it was sent it is never sent
// again, so a no-quorum error may mean that the command was or will be applied
// (the message says so). Without a leader the error comes after about two
// seconds. An error in the result is returned as error, too.
//
// Raft's cure for a repeated command is a session with serial numbers for each client
// (thesis 6.3). The log has none: as with etcd, the caller is told that the outcome is
// unknown, and guards its command by a comparison if it wants to repeat it.
func (n *Node) Propose(ctx context.Context, cmd entry.Command) (witness.Result, error) {
	var res witness.Result
	cmd = witness.Attribute(ctx, cmd)
	// Without a stamp: only the leader's clock goes into the log.
	raw, err := witness.EncodeCommand(cmd, entry.Stamp{})
	if err != nil {
		return res, err
	}
	err = n.atLeader(ctx, once, methodPropose, raw, func(ctx context.Context, l *leadership) error {
		var err error
		res, err = n.append(ctx, l, n.rt(), cmd)
		return err
	}, func(resp []byte) error { return json.Unmarshal(resp, &res) })
	return res, outcome(res, err)
}

// outcome is the error of a proposal: that it was not committed, or what applying it said.
// A nil *witness.Error must not become an error that is not nil.
func outcome(res witness.Result, err error) error {
	if err == nil && res.Err != nil {
		return res.Err
	}
	return err
}

// ProposeLocal is Propose for commands that only a leader may issue, such as
// plans: it is never forwarded, and fails at once on a node that does not lead.
//
// What a leader has concluded from its own view of time must not be committed by a
// successor, who may have heard from the holder since.
func (n *Node) ProposeLocal(ctx context.Context, cmd entry.Command) (witness.Result, error) {
	l := n.inOffice()
	if l == nil {
		return witness.Result{}, errNotLeading
	}
	ctx, cancel := context.WithTimeout(ctx, requestTime)
	defer cancel()
	res, err := n.append(ctx, l, n.rt(), cmd)
	if errors.Is(err, errNotTaken) {
		err = errNotLeading
	}
	return res, outcome(res, err)
}

// repeat says whether a request may be sent again when its fate is not known.
type repeat bool

const (
	once     repeat = false // it may have been carried out
	harmless repeat = true  // carrying it out twice is the same as once
)

// atLeader runs local here if this node leads, or else sends req to the leader
// and gives the answer to remote. It looks for another leader as long as the
// request certainly had no effect, or does no harm twice.
func (n *Node) atLeader(ctx context.Context, again repeat, method string, req []byte,
	local func(context.Context, *leadership) error, remote func([]byte) error,
) error {
	ctx, cancel := context.WithTimeout(ctx, requestTime)
	defer cancel()
	return n.seekLeader(ctx, again, method, req, local, remote)
}

// seekLeader is atLeader without its limit of time.
func (n *Node) seekLeader(ctx context.Context, again repeat, method string, req []byte,
	local func(context.Context, *leadership) error, remote func([]byte) error,
) error {
	giveUp := time.Now().Add(leaderWait)
	for {
		err := n.tryLeader(ctx, method, req, local, remote)
		if !errors.Is(err, errNotTaken) && (again == once || !errors.Is(err, entry.ErrNoQuorum)) {
			return err
		}
		if time.Now().After(giveUp) || !retry.Sleep(ctx, retryPause) {
			return entry.ErrNoQuorum
		}
	}
}

// tryLeader makes one attempt. Whether an error wraps errNotTaken is all that the caller
// knows about the fate of the request.
func (n *Node) tryLeader(ctx context.Context, method string, req []byte,
	local func(context.Context, *leadership) error, remote func([]byte) error,
) error {
	// A leader that has not taken office yet is waited for: there is nobody else to ask.
	if n.lead.Load() != nil {
		l, err := n.readyLead(ctx)
		if err != nil {
			return err
		}
		return local(ctx, l)
	}
	// Taken before the name, so that a change between the two ends this attempt.
	followed := n.followed.Load()
	name, _ := n.Leader()
	if name == "" || name == n.opts.Name {
		return errNotTaken
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(followed.ctx, func() {
		// The answer of a leader that is gone may never come. The signal may also
		// be late and speak of the change that brought this leader.
		if now, _ := n.Leader(); now != name {
			cancel()
		}
	})()
	n.metrics.forwards.WithLabelValues(method).Inc()
	resp, err := n.links.call(ctx, name, method, req)
	switch {
	case errors.Is(err, errNotTaken):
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

// readyLead returns the present leadership once it has taken office; the error
// is errNotTaken.
//
// A new leader has all committed entries, but does not know which they are until one of
// its own term is committed (thesis 6.4).
func (n *Node) readyLead(ctx context.Context) (*leadership, error) {
	l := n.lead.Load()
	if l == nil || !n.InService() {
		return nil, errNotTaken
	}
	wait, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	select {
	case <-l.ready:
		return l, nil
	case <-l.ctx.Done():
	case <-wait.Done():
	}
	return nil, errNotTaken
}

// answerPropose stamps and commits what a follower sent on.
func (n *Node) answerPropose(ctx context.Context, from string, req []byte) ([]byte, error) {
	cmd, _, err := witness.DecodeCommand(req)
	if err != nil {
		return nil, &entry.Error{Code: entry.CodeInvalid, Msg: err.Error()}
	}
	// These are conclusions of one leader from its own clock or from whom it has heard.
	switch cmd.(type) {
	case cluster.LeaseExpire, cluster.LeaseCheckpoint, corosync.QnetdExpire, entry.Bootstrap, entry.FeatureLevelCmd, witness.Restore,
		entry.Skipped:
		return nil, &entry.Error{Code: entry.CodeRefused, Msg: "another witness forwarded a command that only the Raft leader can propose: " + witness.CommandName(cmd)}
	}
	if _, ok := cmd.(entry.Noop); ok {
		cmd = entry.Noop{} // only a new leader says how long nobody led
	}
	l, err := n.readyLead(ctx)
	if err != nil {
		return nil, err
	}
	res, err := n.append(ctx, l, n.rt(), cmd)
	if err != nil {
		return nil, err
	}
	// The follower's client may read next, and waits there for this entry.
	n.commits.notify(from, res.Index)
	return json.Marshal(res)
}

// append commits a command in the term of l. The error wraps errNotTaken if the
// entry was certainly not appended; after any other error its fate is open.
func (n *Node) append(ctx context.Context, l *leadership, r *raft.Raft, cmd entry.Command) (witness.Result, error) {
	var none witness.Result
	// Refused before the log: a witness that cannot decode a committed entry stops.
	if need, now := witness.RequiredFeatureLevel(cmd), n.State().FeatureLevel; need > now {
		return none, n.notYet(need, now)
	}
	if witness.IsAttributable(cmd) {
		// Without a majority the entry would stay in the log, and be carried out when nobody
		// waits for it any more.
		if _, err := n.verify(ctx, l); err != nil {
			return none, fmt.Errorf("%w: %w", errNotTaken, err)
		}
	}
	done := func() {}
	if g, ok := cmd.(cluster.LeaseGrant); ok {
		// Raised before the log, so that all witnesses store the same TTL whatever their
		// timing.
		g.TTL = max(g.TTL, n.leaseFloor())
		cmd = g
		if err := l.beginGrant(ctx, g.ID); err != nil {
			return none, err
		}
		done = func() { l.lease.FinishGrant(g.ID) }
	}
	f, err := n.queue(ctx, l, r, cmd)
	if err != nil {
		done()
		return none, err
	}
	// done runs when the fate of the entry is known, not when the caller gives up: until
	// then an expiry of the same id must stay out of the log.
	err = n.await(ctx, f, done)
	switch {
	case err == nil:
		res, ok := f.Response().(witness.Result)
		if !ok {
			return none, &entry.Error{Code: entry.CodeInternal, Msg: fmt.Sprintf("the command %s returned a result of the unexpected type %T", witness.CommandName(cmd), f.Response())}
		}
		return res, nil
	// Raft returns these three before it appends. After ErrLeadershipLost the entry is in
	// the log, and the next leader may commit it.
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress), errors.Is(err, raft.ErrEnqueueTimeout):
		return none, fmt.Errorf("%w: %w", errNotTaken, err)
	}
	return none, asNoQuorum(err, "the request may or may not take effect, because no quorum of witnesses confirmed it. "+
		"Check the result before you repeat the request. Cause: %v", err)
}

// queue stamps a command and hands it to Raft. Some may do so at once, so stamps
// rise in the order of the log but for the time that they wait here together.
func (n *Node) queue(ctx context.Context, l *leadership, r *raft.Raft, cmd entry.Command) (raft.ApplyFuture, error) {
	select {
	case n.slot <- struct{}{}:
		defer func() { <-n.slot }()
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", errNotTaken, ctx.Err())
	}
	// The stamp would be of the clock of a leadership that has ended.
	if r == nil || n.lead.Load() != l {
		return nil, errNotTaken
	}
	raw, err := witness.EncodeCommand(cmd, entry.Stamp{Time: l.clock.now(), Wall: n.opts.wall().UnixMilli()})
	if err != nil {
		return nil, err
	}
	if len(raw) > maxCommand {
		return nil, &entry.Error{Code: entry.CodeExhausted, Msg: fmt.Sprintf("the command %s is too large for the Raft log (%d bytes, limit %d). Split it into smaller changes", witness.CommandName(cmd), len(raw), maxCommand)}
	}
	wait := requestTime
	if d, ok := ctx.Deadline(); ok {
		// To Raft, 0 means no limit.
		wait = max(time.Until(d), time.Millisecond)
	}
	return r.Apply(raw, wait), nil
}

// beginGrant waits while a lease of the same id is being ended.
func (l *leadership) beginGrant(ctx context.Context, id int64) error {
	for {
		wait := l.lease.StartGrant(id)
		if wait == nil {
			return nil
		}
		select {
		case <-wait:
		case <-l.ctx.Done():
			return errNotTaken
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", errNotTaken, ctx.Err())
		}
	}
}
