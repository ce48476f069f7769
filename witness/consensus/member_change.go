package consensus

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
)

// memberRequest asks the Raft leader to change the membership of the witnesses, to evaluate such a
// change, or to transfer its leadership.
//
// The membership changes by one server at a time (Raft thesis 4.1). Any majority before a step
// overlaps any majority after it, so no joint configuration is needed. Each step starts from the
// current membership, so an interrupted change can be repeated.
type memberRequest struct {
	Op          string             `json:"op"` // Op is the operation of Change, or opTransfer or opEvaluate.
	Change      membership.Change  `json:"change"`
	Attribution *entry.Attribution `json:"who,omitempty"`
}

const (
	opTransfer = "transfer" // opTransfer makes Change.Name the leader.
	opEvaluate = "judge"    // opEvaluate only reports what the change would do.
)

// catchUpTime limits how long a new witness may take to copy the log.
const catchUpTime = 20 * time.Second

// AddWitness adds a witness as a nonvoter, and makes it a voter as soon as it has copied the log.
// If the witness does not catch up in time, it remains a nonvoter, the error says so, and the call
// may be repeated.
func (n *Node) AddWitness(ctx context.Context, name, addr string) error {
	_, err := n.ChangeMembership(ctx, membership.Change{Op: membership.OpAdd, Name: name, Peer: addr})
	return err
}

// EvaluateMembershipChange returns what a change would lead to, without making it. The leader
// evaluates the change after checking which witnesses respond.
func (n *Node) EvaluateMembershipChange(
	ctx context.Context, change membership.Change,
) (membership.ChangeEvaluation, error) {
	var evaluation membership.ChangeEvaluation
	req := memberRequest{Op: opEvaluate, Change: change}
	err := n.sendMembershipRequest(ctx, req, &evaluation)
	return evaluation, err
}

// ChangeMembership changes the membership of the witnesses, one step at a time. If a rule forbids
// the change, the error names that rule. After a no-quorum error the call may be repeated, and
// continues where it stopped.
func (n *Node) ChangeMembership(ctx context.Context, change membership.Change) (membership.ChangeEvaluation, error) {
	var evaluation membership.ChangeEvaluation
	// A leader is not made to remove itself (Raft thesis 4.2.2), so the leadership is transferred
	// first. The change is evaluated before that, so that a rejected change causes no election.
	if lead, _ := n.Leader(); removesVote(&change) && change.Name == lead {
		evaluation, err := n.EvaluateMembershipChange(ctx, change)
		if err == nil {
			err = evaluation.Err()
		}
		if err == nil && evaluation.Before.Voters > 1 {
			err = n.TransferLeadership(ctx, "")
		}
		if err != nil {
			return evaluation, err
		}
	}
	err := n.sendMembershipRequest(ctx, memberRequest{Op: change.Op, Change: change}, &evaluation)
	return evaluation, err
}

// removesVote reports whether a change takes the vote away from the witness that it names.
func removesVote(c *membership.Change) bool {
	return c.Op == membership.OpRemove || c.Op == membership.OpDemote || c.Op == membership.OpReplace
}

// sendMembershipRequest has the leader execute req, and stores the leader's evaluation of the
// change in evaluation unless that is nil. It allows much more time than other requests, because a
// new witness may have to copy the log.
func (n *Node) sendMembershipRequest(
	ctx context.Context, req memberRequest, evaluation *membership.ChangeEvaluation,
) error {
	ctx, cancel := context.WithTimeout(ctx, maxCallDuration)
	defer cancel()
	req.Attribution = entry.AttributionFromContext(ctx)
	raw, err := json.Marshal(req)
	if err != nil {
		return err
	}
	return n.retryOnLeader(ctx, atMostOnce, methodMember, raw, func(ctx context.Context, lead *leadership) error {
		got, err := n.applyMembershipRequest(ctx, lead, req)
		if evaluation != nil {
			*evaluation = got
		}
		return err
	}, func(resp []byte) error {
		if evaluation == nil {
			return nil
		}
		return json.Unmarshal(resp, evaluation)
	})
}

// handleMembershipRequest serves a membership request that a follower has forwarded.
func (n *Node) handleMembershipRequest(ctx context.Context, _ string, raw []byte) ([]byte, error) {
	var req memberRequest
	if err := json.Unmarshal(raw, &req); err != nil {
		return nil, &entry.Error{
			Code: entry.CodeInvalid,
			Msg:  "another witness forwarded a malformed request to change the witness cluster",
		}
	}
	lead, err := n.awaitActiveLeadership(ctx)
	if err != nil {
		return nil, err
	}
	evaluation, err := n.applyMembershipRequest(entry.WithAttribution(ctx, req.Attribution), lead, req)
	if err != nil {
		return nil, err
	}
	return json.Marshal(evaluation)
}

// applyMembershipRequest executes a request on the leader. It evaluates a membership change, and
// makes the change only if no rule forbids it. A change that takes away the leader's own vote is
// left to the next leader.
func (n *Node) applyMembershipRequest(
	ctx context.Context, lead *leadership, req memberRequest,
) (membership.ChangeEvaluation, error) {
	raftNode, change := n.runningRaft(), req.Change
	if req.Op == opTransfer {
		// The automatic placement of the leader must not undo the request.
		if change.Name == n.opts.Name {
			n.recordRequestedTerm(lead.term)
		} else if change.Name == "" || n.isVoter(change.Name) {
			n.recordRequestedTerm(lead.term + 1)
		}
		return membership.ChangeEvaluation{}, n.transferLeadershipTo(ctx, raftNode, change.Name)
	}
	// The change is evaluated with the witnesses that respond to the leader now, because the
	// caller's view may be outdated.
	evaluation, err := n.State().EvaluateMembershipChange(n.probeMembers(ctx), n.opts.Name, change)
	if req.Op == opEvaluate || err != nil {
		return evaluation, err
	}
	if err := evaluation.Err(); err != nil {
		return evaluation, err
	}
	if removesVote(&change) && change.Name == n.opts.Name && len(votersOf(raftNode)) > 1 {
		return evaluation, n.transferBeforeOwnRemoval(ctx, lead, raftNode)
	}
	switch change.Op {
	case membership.OpAdd, membership.OpPromote:
		err = n.addAndPromote(ctx, lead, raftNode, change, &evaluation)
	case membership.OpRemove, membership.OpDemote:
		err = n.removeOrDemote(ctx, lead, raftNode, change)
	case membership.OpReplace:
		err = n.replaceWitness(ctx, lead, raftNode, change)
	case membership.OpUpdate:
		// The last argument marks the change as requested, so the witness is moved even if it still
		// responds at its old address.
		err = n.updateAddress(ctx, lead, raftNode, change, true)
	}
	return evaluation, err
}

// replaceWitness performs the remaining steps of replacing one witness with another.
//
// The order of the steps keeps a majority that does not depend on the new witness. A dead witness
// is removed before the new one gets its vote. Otherwise three of four voters would be needed,
// including the untested one. A live witness is removed last.
func (n *Node) replaceWitness(
	ctx context.Context, lead *leadership, raftNode *raft.Raft, change membership.Change,
) error {
	addition, removal := change, change
	addition.Op, addition.Name = membership.OpAdd, change.Replacement
	removal.Op, removal.Peer = membership.OpRemove, ""
	// If the new witness has the same address, the old one must be removed first.
	if at, ok := n.addressOf(change.Name); ok && at == change.Peer {
		if err := n.removeOrDemote(ctx, lead, raftNode, removal); err != nil {
			return err
		}
	}
	if !n.isVoter(change.Replacement) {
		if err := n.addNonvoter(ctx, lead, raftNode, addition); err != nil {
			return err
		}
		isOldAndDead := func(s membership.Witness) bool { return s.Name == change.Name && !s.Alive }
		if slices.ContainsFunc(n.probeMembers(ctx), isOldAndDead) {
			if err := n.removeOrDemote(ctx, lead, raftNode, removal); err != nil {
				return err
			}
		}
		if err := n.promoteToVoter(ctx, lead, raftNode, addition); err != nil {
			return err
		}
	}
	if !n.isMember(change.Name) {
		return nil
	}
	return n.removeOrDemote(ctx, lead, raftNode, removal)
}

// transferBeforeOwnRemoval transfers the leadership, so that the next leader makes the change that
// takes this node's vote. On success it returns errNotExecuted, which makes the caller retry the
// request at the new leader.
func (n *Node) transferBeforeOwnRemoval(ctx context.Context, lead *leadership, raftNode *raft.Raft) error {
	// The transfer fails if this node has already lost its leadership, which is the desired result.
	if err := n.transferLeadershipTo(ctx, raftNode, ""); err != nil && raftNode.State() == raft.Leader {
		return err
	}
	// Wait until this node knows that it is no longer the leader, or the caller would retry here.
	select {
	case <-lead.ctx.Done():
	case <-ctx.Done():
	}
	return errNotExecuted
}

// probeMembers returns all witnesses in the Raft configuration. Another witness is marked as alive
// if it responds to a hello now and is not impaired.
func (n *Node) probeMembers(ctx context.Context) []membership.Witness {
	servers := n.raftServers()
	out := make([]membership.Witness, len(servers))
	var wg panics.Group
	for i, server := range servers {
		name := string(server.ID)
		out[i] = membership.Witness{
			Name:  name,
			Voter: server.Suffrage == raft.Voter,
			Alive: name == n.opts.Name,
			Peer:  string(server.Address),
		}
		if !out[i].Alive {
			wg.Go(func() {
				_, err := n.exchangeHello(ctx, name)
				// A witness that cannot store entries does not help to form a quorum.
				out[i].Alive = err == nil && n.impairmentOf(name, string(server.Address)) == nil
			})
		}
	}
	wg.Wait()
	return out
}

// isMember reports whether the named witness is in the Raft configuration, with or without a vote.
func (n *Node) isMember(name string) bool {
	_, ok := n.addressOf(name)
	return ok
}

func (n *Node) isVoter(name string) bool {
	return slices.ContainsFunc(n.raftServers(), func(s raft.Server) bool {
		return string(s.ID) == name && s.Suffrage == raft.Voter
	})
}

// recordMembershipChange commits a command that records one step of a membership change in the
// state, with its author and its reason. It does not change Raft's configuration.
func (n *Node) recordMembershipChange(
	ctx context.Context, lead *leadership, op string, change membership.Change,
) error {
	cmd := membership.RecordChange{Op: op, Name: change.Name, Peer: change.Peer, By: change.By, Reason: change.Reason}
	if op == membership.OpUpdate || op == membership.OpRemove {
		cmd.FormerPeer, _ = n.addressOf(change.Name)
	}
	// The command can hold only one overridden rule.
	if len(change.Override) > 0 {
		cmd.OverriddenRule = change.Override[0]
	}
	return proposalError(n.commitCommand(ctx, lead, n.runningRaft(), witness.Attribute(ctx, cmd)))
}

// addAndPromote adds a witness as a nonvoter, waits until it has copied the log, and makes it a
// voter. Another witness may have failed during the wait, so the change is evaluated again before
// the promotion, and evaluation is updated. The witness remains a nonvoter if the new evaluation
// does not add a voter.
func (n *Node) addAndPromote(
	ctx context.Context,
	lead *leadership,
	raftNode *raft.Raft,
	change membership.Change,
	evaluation *membership.ChangeEvaluation,
) error {
	// A request for a promotion has no address.
	if at, ok := n.addressOf(change.Name); ok && change.Peer == "" {
		change.Peer = at
	}
	if err := n.addNonvoter(ctx, lead, raftNode, change); err != nil || n.isVoter(change.Name) {
		return err
	}
	latest, err := n.State().EvaluateMembershipChange(n.probeMembers(ctx), n.opts.Name, change)
	evaluation.After, evaluation.Warnings = latest.After, latest.Warnings
	if err != nil {
		return err
	}
	if err := latest.Err(); err != nil {
		return err
	}
	if latest.After.Voters == latest.Before.Voters {
		return nil
	}
	return n.promoteToVoter(ctx, lead, raftNode, change)
}

// addNonvoter adds a witness without a vote, and waits up to catchUpTime until it has copied the
// log. It removes the witness again if its version does not support the cluster's feature level.
//
// A voter with an empty log would count toward the size of the quorum, but could not acknowledge
// anything until it has caught up (Raft thesis 4.2.1).
func (n *Node) addNonvoter(ctx context.Context, lead *leadership, raftNode *raft.Raft, change membership.Change) error {
	id, addr := raft.ServerID(change.Name), raft.ServerAddress(change.Peer)
	if at, ok := n.addressOf(change.Name); !ok || at != change.Peer {
		if err := n.recordMembershipChange(ctx, lead, membership.OpAdd, change); err != nil {
			return err
		}
		// A nonvoter does not change the quorum, so a wrong address or a dead witness does no harm.
		if err := n.awaitFuture(ctx, raftNode.AddNonvoter(id, addr, 0, 0)); err != nil {
			return uncertainChangeError(err)
		}
	}
	wait, cancel := context.WithTimeout(ctx, catchUpTime)
	defer cancel()
	// The target is fixed, because under steady writes the witness would never reach the leader's
	// latest index.
	target := n.State().Index
	for {
		hello, err := n.exchangeHello(wait, change.Name)
		// The version of the witness is only known once it responds. A version that is too old
		// would stop at the first entry that it cannot read, so the witness is removed again.
		if clusterLevel := n.State().FeatureLevel; err == nil && hello.FeatureLevel < clusterLevel {
			tooOld := versionTooOldError(change.Name, hello.FeatureLevel, clusterLevel)
			removeErr := n.awaitFuture(ctx, raftNode.RemoveServer(id, 0, 0))
			return errors.Join(tooOld, uncertainChangeError(removeErr))
		}
		if err == nil && hello.Index >= target {
			return nil
		}
		if !retry.Sleep(wait, 100*time.Millisecond) || lead.ctx.Err() != nil {
			text := fmt.Sprintf("witness %q at %s was added, but cannot vote yet. "+
				"It did not copy the Raft log in time. "+
				"Check that it is running and reachable, and repeat the command", change.Name, change.Peer)
			if err != nil {
				text += ". The last attempt to contact it failed: " + strings.TrimPrefix(err.Error(),
					errNotExecuted.Error()+": ")
			}
			return &entry.Error{Code: entry.CodeNoQuorum, Msg: text}
		}
	}
}

// promoteToVoter gives a nonvoter a vote, and records that step. This changes the quorum as soon as
// the entry is appended, and not only when it is committed (Raft thesis 4.1).
func (n *Node) promoteToVoter(
	ctx context.Context, lead *leadership, raftNode *raft.Raft, change membership.Change,
) error {
	if n.isVoter(change.Name) {
		return nil // The witness was already promoted through its invitation.
	}
	future := raftNode.AddVoter(raft.ServerID(change.Name), raft.ServerAddress(change.Peer), 0, 0)
	if err := uncertainChangeError(n.awaitFuture(ctx, future)); err != nil {
		return err
	}
	return n.recordMembershipChange(ctx, lead, membership.OpPromote, change)
}

// removeOrDemote removes a witness, or only takes away its vote. The change is recorded first,
// which retires the name of a removed witness. If Raft's change then fails, it can be repeated, and
// no other witness can take the name in the meantime.
func (n *Node) removeOrDemote(
	ctx context.Context, lead *leadership, raftNode *raft.Raft, change membership.Change,
) error {
	return n.withMembershipLock(ctx, func() error {
		if err := n.recordMembershipChange(ctx, lead, change.Op, change); err != nil {
			return err
		}
		if change.Op == membership.OpDemote {
			return uncertainChangeError(n.awaitFuture(ctx, raftNode.DemoteVoter(raft.ServerID(change.Name), 0, 0)))
		}
		return uncertainChangeError(n.awaitFuture(ctx, raftNode.RemoveServer(raft.ServerID(change.Name), 0, 0)))
	})
}
