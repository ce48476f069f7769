package consensus

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
)

// memberRequest asks the leader for a change of membership, for its verdict about
// one, or to let another witness lead.
//
// Membership changes by one server at a time (thesis 4.1): any majority before a step
// overlaps any majority after it, so there is no joint configuration. Each step looks at
// the membership as it is, so a change that was interrupted can be repeated.
type memberRequest struct {
	Op          string             `json:"op"` // of the change, or one of the following
	Change      membership.Change  `json:"change"`
	Attribution *entry.Attribution `json:"who,omitempty"`
}

const (
	opTransfer = "transfer" // let Name lead
	opJudge    = "judge"    // say what the change would do
)

// catchUpTime bounds how long a new member may take to copy the log.
const catchUpTime = 20 * time.Second

// AddWitness takes a witness in: first without a vote, and with one as soon as
// it has the log. If it does not catch up in time it stays without a vote, the
// error says so, and the call may be repeated.
func (n *Node) AddWitness(ctx context.Context, name, addr string) error {
	_, err := n.ChangeMembership(ctx, membership.Change{Op: membership.OpAdd, Name: name, Peer: addr})
	return err
}

// EvaluateMembershipChange returns what a change would lead to, from the leader, which asks
// every witness whether it is there. Nothing is changed.
func (n *Node) EvaluateMembershipChange(ctx context.Context, c membership.Change) (membership.ChangeEvaluation, error) {
	var v membership.ChangeEvaluation
	req := memberRequest{Op: opJudge, Change: c}
	err := n.askMember(ctx, req, &v)
	return v, err
}

// ChangeMembership changes the membership, one step at a time, unless a rule forbids
// it: the error then names the rule. After a no-quorum error it may be repeated,
// and goes on where it stopped.
func (n *Node) ChangeMembership(ctx context.Context, c membership.Change) (membership.ChangeEvaluation, error) {
	var v membership.ChangeEvaluation
	// A leader is not made to remove itself (thesis 4.2.2). The verdict comes first, so
	// that a change that will be refused costs no election.
	if lead, _ := n.Leader(); leaves(&c) && c.Name == lead {
		v, err := n.EvaluateMembershipChange(ctx, c)
		if err == nil {
			err = v.Err()
		}
		if err == nil && v.Before.Voters > 1 {
			err = n.TransferLeadership(ctx, "")
		}
		if err != nil {
			return v, err
		}
	}
	err := n.askMember(ctx, memberRequest{Op: c.Op, Change: c}, &v)
	return v, err
}

// leaves says whether a change takes the vote of the witness that it names.
func leaves(c *membership.Change) bool {
	return c.Op == membership.OpRemove || c.Op == membership.OpDemote || c.Op == membership.OpReplace
}

// askMember has the leader carry req out; v, if not nil, gets its verdict. It may take
// much longer than other requests, since a new member copies the log meanwhile.
func (n *Node) askMember(ctx context.Context, req memberRequest, v *membership.ChangeEvaluation) error {
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	req.Attribution = entry.AttributionFromContext(ctx)
	raw, err := json.Marshal(req)
	if err != nil {
		return err
	}
	return n.seekLeader(ctx, once, methodMember, raw, func(ctx context.Context, l *leadership) error {
		got, err := n.applyMember(ctx, l, req)
		if v != nil {
			*v = got
		}
		return err
	}, func(resp []byte) error {
		if v == nil {
			return nil
		}
		return json.Unmarshal(resp, v)
	})
}

func (n *Node) answerMember(ctx context.Context, _ string, raw []byte) ([]byte, error) {
	var req memberRequest
	if err := json.Unmarshal(raw, &req); err != nil {
		return nil, &entry.Error{Code: entry.CodeInvalid, Msg: "another witness forwarded a malformed request to change the witness cluster"}
	}
	l, err := n.readyLead(ctx)
	if err != nil {
		return nil, err
	}
	v, err := n.applyMember(entry.WithAttribution(ctx, req.Attribution), l, req)
	if err != nil {
		return nil, err
	}
	return json.Marshal(v)
}

func (n *Node) applyMember(ctx context.Context, l *leadership, req memberRequest) (membership.ChangeEvaluation, error) {
	r, c := n.rt(), req.Change
	if req.Op == opTransfer {
		return membership.ChangeEvaluation{}, n.transfer(ctx, r, c.Name)
	}
	// Judged here and now, by who answers the leader: the caller's view may be old.
	v, err := n.State().EvaluateMembershipChange(n.probeMembers(ctx), n.opts.Name, c)
	if req.Op == opJudge || err != nil {
		return v, err
	}
	if err := v.Err(); err != nil {
		return v, err
	}
	if leaves(&c) && c.Name == n.opts.Name && len(votersOf(r)) > 1 {
		return v, n.stepAside(ctx, l, r)
	}
	switch c.Op {
	case membership.OpAdd, membership.OpPromote:
		err = n.addAndPromote(ctx, l, r, c, &v)
	case membership.OpRemove, membership.OpDemote:
		err = n.removeOrDemote(ctx, l, r, c)
	case membership.OpReplace:
		err = n.replace(ctx, l, r, c)
	case membership.OpUpdate:
		err = n.updateAddress(ctx, l, r, c, true)
	}
	return v, err
}

// replace does what is left to do of a replacement.
//
// The order keeps a majority without the newcomer at every step. A dead witness goes
// before the new one gets its vote: of four voters with one dead, three would be needed,
// the untried one among them. A living one goes last.
func (n *Node) replace(ctx context.Context, l *leadership, r *raft.Raft, c membership.Change) error {
	in, out := c, c
	in.Op, in.Name = membership.OpAdd, c.Replacement
	out.Op, out.Peer = membership.OpRemove, ""
	if at, ok := n.addressOf(c.Name); ok && at == c.Peer { // the new one stands in its place
		if err := n.removeOrDemote(ctx, l, r, out); err != nil {
			return err
		}
	}
	if !n.votes(c.Replacement) {
		if err := n.addNonvoter(ctx, l, r, in); err != nil {
			return err
		}
		if slices.ContainsFunc(n.probeMembers(ctx), func(s membership.Witness) bool { return s.Name == c.Name && !s.Alive }) {
			if err := n.removeOrDemote(ctx, l, r, out); err != nil {
				return err
			}
		}
		if err := n.promote(ctx, l, r, in); err != nil {
			return err
		}
	}
	if !n.isMember(c.Name) {
		return nil
	}
	return n.removeOrDemote(ctx, l, r, out)
}

// stepAside hands the leadership over, so that the next leader makes the change:
// the caller looks for it, since the change was certainly not made here.
func (n *Node) stepAside(ctx context.Context, l *leadership, r *raft.Raft) error {
	// The transfer fails if this node has already lost its leadership, which is the desired result.
	if err := n.transfer(ctx, r, ""); err != nil && r.State() == raft.Leader {
		return err
	}
	// Until this node knows that it does not lead, the caller would come back to it.
	select {
	case <-l.ctx.Done():
	case <-ctx.Done():
	}
	return errNotTaken
}

// probeMembers returns the membership with those alive that answer now.
func (n *Node) probeMembers(ctx context.Context) []membership.Witness {
	servers := n.servers()
	out := make([]membership.Witness, len(servers))
	var wg panics.Group
	for i, s := range servers {
		name := string(s.ID)
		out[i] = membership.Witness{Name: name, Voter: s.Suffrage == raft.Voter, Alive: name == n.opts.Name, Peer: string(s.Address)}
		if !out[i].Alive {
			wg.Go(func() {
				_, err := n.hello(ctx, name)
				out[i].Alive = err == nil && n.impairment(name, string(s.Address)) == nil // who stores nothing has no vote to give
			})
		}
	}
	wg.Wait()
	return out
}

func (n *Node) isMember(name string) bool {
	_, ok := n.addressOf(name)
	return ok
}

func (n *Node) votes(name string) bool {
	return slices.ContainsFunc(n.servers(), func(s raft.Server) bool { return string(s.ID) == name && s.Suffrage == raft.Voter })
}

// record writes a change of membership into the log: who wanted it, and why.
func (n *Node) record(ctx context.Context, l *leadership, op string, c membership.Change) error {
	cmd := membership.RecordChange{Op: op, Name: c.Name, Peer: c.Peer, By: c.By, Reason: c.Reason}
	if op == membership.OpUpdate || op == membership.OpRemove {
		cmd.FormerPeer, _ = n.addressOf(c.Name)
	}
	// The log has room for one rule.
	if len(c.Override) > 0 {
		cmd.OverriddenRule = c.Override[0]
	}
	return outcome(n.append(ctx, l, n.rt(), witness.Attribute(ctx, cmd)))
}

// addAndPromote adds a witness without a vote, waits until it has the log, and gives it
// a vote. That is judged anew, into v: another witness may have failed meanwhile.
func (n *Node) addAndPromote(ctx context.Context, l *leadership, r *raft.Raft, c membership.Change, v *membership.ChangeEvaluation) error {
	// A promotion names no address.
	if at, ok := n.addressOf(c.Name); ok && c.Peer == "" {
		c.Peer = at
	}
	if err := n.addNonvoter(ctx, l, r, c); err != nil || n.votes(c.Name) {
		return err
	}
	now, err := n.State().EvaluateMembershipChange(n.probeMembers(ctx), n.opts.Name, c)
	v.After, v.Warnings = now.After, now.Warnings
	if err = cmp.Or(err, now.Err()); err != nil || now.After.Voters == now.Before.Voters {
		return err
	}
	return n.promote(ctx, l, r, c)
}

// addNonvoter makes a witness a member without a vote, and waits until it has the log.
//
// A voter with an empty log would count towards the majority and could confirm nothing
// until it has caught up (thesis 4.2.1).
func (n *Node) addNonvoter(ctx context.Context, l *leadership, r *raft.Raft, c membership.Change) error {
	id, addr := raft.ServerID(c.Name), raft.ServerAddress(c.Peer)
	if at, ok := n.addressOf(c.Name); !ok || at != c.Peer {
		if err := n.record(ctx, l, membership.OpAdd, c); err != nil {
			return err
		}
		// This changes no majority, so a wrong address or a dead newcomer does no harm.
		if err := n.await(ctx, r.AddNonvoter(id, addr, 0, 0)); err != nil {
			return memberError(err)
		}
	}
	wait, cancel := context.WithTimeout(ctx, catchUpTime)
	defer cancel()
	// A fixed mark: under steady writes it would never be level with the leader.
	target := n.State().Index
	for {
		h, err := n.hello(wait, c.Name)
		// Its version is known only once it answers. It would stop at the first entry that
		// it cannot read, so it is taken out again.
		if now := n.State().FeatureLevel; err == nil && h.FeatureLevel < now {
			return errors.Join(tooOld(c.Name, h.FeatureLevel, now), memberError(n.await(ctx, r.RemoveServer(id, 0, 0))))
		}
		if err == nil && h.Index >= target {
			return nil
		}
		if !retry.Sleep(wait, 100*time.Millisecond) || l.ctx.Err() != nil {
			text := fmt.Sprintf("witness %q at %s was added, but cannot vote yet. It did not copy the Raft log in time. "+
				"Check that it is running and reachable, and repeat the command", c.Name, c.Peer)
			if err != nil {
				text += ". The last attempt to contact it failed: " + err.Error()
			}
			return &entry.Error{Code: entry.CodeNoQuorum, Msg: text}
		}
	}
}

// promote is the step that changes the majority. It counts from when the entry is
// appended, not from its commit (thesis 4.1).
func (n *Node) promote(ctx context.Context, l *leadership, r *raft.Raft, c membership.Change) error {
	if n.votes(c.Name) {
		return nil // its invitation was quicker
	}
	if err := memberError(n.await(ctx, r.AddVoter(raft.ServerID(c.Name), raft.ServerAddress(c.Peer), 0, 0))); err != nil {
		return err
	}
	return n.record(ctx, l, membership.OpPromote, c)
}

// removeOrDemote removes a witness, or takes its vote only. Its name is retired first:
// if the removal then fails, it can be repeated, and nobody else can have the name.
func (n *Node) removeOrDemote(ctx context.Context, l *leadership, r *raft.Raft, c membership.Change) error {
	return n.exclusively(ctx, func() error {
		if err := n.record(ctx, l, c.Op, c); err != nil {
			return err
		}
		if c.Op == membership.OpDemote {
			return memberError(n.await(ctx, r.DemoteVoter(raft.ServerID(c.Name), 0, 0)))
		}
		return memberError(n.await(ctx, r.RemoveServer(raft.ServerID(c.Name), 0, 0)))
	})
}
