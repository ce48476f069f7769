package httpapi

import (
	"cmp"
	"context"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/membership"
)

// Membership changes which witnesses there are. All methods return a
// *witness.Error and may take tens of seconds.
type Membership interface {
	// EvaluateMembershipChange says what a change would lead to, and which rule forbids it;
	// nothing is changed.
	EvaluateMembershipChange(ctx context.Context, c membership.Change) (membership.ChangeEvaluation, error)
	// ChangeMembership makes a change, or names the rule that forbids it. After a
	// no-quorum error it may be repeated, and goes on where it stopped.
	ChangeMembership(ctx context.Context, c membership.Change) (membership.ChangeEvaluation, error)
	// TransferLeadership makes the named witness the leader, or any other if
	// name is empty.
	TransferLeadership(ctx context.Context, name string) error
}

// memberTime bounds a change of membership; a new witness copies the log in it.
const memberTime = time.Minute

type removeInput struct {
	Name     string   `path:"name" maxLength:"63"`
	By       string   `query:"by" maxLength:"200"`
	Reason   string   `query:"reason" maxLength:"200"`
	Override []string `query:"override" maxItems:"10"`
	DryRun   bool     `query:"dry_run"`
}

func (in *removeInput) target(*witness.State) access.Target { return access.Target{Witness: in.Name} }

type namedInput[T any] struct {
	Name string `path:"name" maxLength:"63"`
	Body T
}

type leaderInput struct {
	Body struct {
		To string `json:"to,omitempty" maxLength:"63" doc:"name of the new Raft leader; if omitted, any other witness"`
	}
}

type addMemberInput struct{ Body api.AddWitnessRequest }

func (in *addMemberInput) target(*witness.State) access.Target {
	return access.Target{Witness: in.Body.Name}
}

func (a *API) listMembers(ctx context.Context, s *witness.State, _ *ReadInput) (adminapi.WitnessesBody, error) {
	out := a.members(nil)
	if a.sees(ctx, s)("", "") {
		out.PendingWitnesses = apiconv.Slice(s.PendingWitnesses(a.memberNames(), time.Now().UnixMilli()), apiconv.PendingWitness)
	}
	return out, nil
}

func (a *API) addMember(ctx context.Context, in *addMemberInput) (adminapi.WitnessesBody, error) {
	return a.changeMember(ctx, in.Body.MembershipRequest, membership.Change{Op: membership.OpAdd, Name: in.Body.Name, Peer: in.Body.Peer})
}

func (a *API) removeMember(ctx context.Context, in *removeInput) (adminapi.WitnessesBody, error) {
	return a.changeMember(ctx, api.MembershipRequest{
		By:       in.By,
		Reason:   in.Reason,
		Override: in.Override,
		DryRun:   in.DryRun,
	}, membership.Change{Op: membership.OpRemove, Name: in.Name})
}

func (a *API) replaceMember(ctx context.Context, in *namedInput[api.AddWitnessRequest]) (adminapi.WitnessesBody, error) {
	return a.changeMember(ctx, in.Body.MembershipRequest, membership.Change{Op: membership.OpReplace, Name: in.Name, Replacement: in.Body.Name, Peer: in.Body.Peer})
}

func (a *API) updateMember(ctx context.Context, in *namedInput[api.WitnessAddressRequest]) (adminapi.WitnessesBody, error) {
	return a.changeMember(ctx, in.Body.MembershipRequest, membership.Change{Op: membership.OpUpdate, Name: in.Name, Peer: in.Body.Peer})
}

func (a *API) setVote(ctx context.Context, in *namedInput[api.WitnessVoteRequest]) (adminapi.WitnessesBody, error) {
	op := membership.OpDemote
	if in.Body.Vote {
		op = membership.OpPromote
	}
	return a.changeMember(ctx, in.Body.MembershipRequest, membership.Change{Op: op, Name: in.Name})
}

func (a *API) moveLeader(ctx context.Context, in *leaderInput) (adminapi.WitnessesBody, error) {
	ctx, cancel := context.WithTimeout(ctx, memberTime)
	defer cancel()
	if err := a.opts.Membership.TransferLeadership(ctx, in.Body.To); err != nil {
		return adminapi.WitnessesBody{}, err
	}
	led := membership.RecordChange{Op: membership.OpTransferLeadership, Name: cmp.Or(in.Body.To, a.b.NodeInfo().Leader, "unknown"), By: sign(ctx, "", "").by}
	if _, err := a.propose(ctx, led); err != nil {
		a.log.Warn("cannot record who transferred the Raft leadership", "by", led.By, "err", err)
	}
	return a.changed(ctx, nil), nil
}

func (a *API) members(v *membership.ChangeEvaluation) adminapi.WitnessesBody {
	n := a.b.NodeInfo()
	return adminapi.WitnessesBody{Meta: a.meta(a.b.State()), Leader: n.Leader, Witnesses: list(n.Witnesses), Verdict: v}
}

func (a *API) memberNames() []string {
	var out []string
	for _, m := range a.b.NodeInfo().Witnesses {
		out = append(out, m.Name)
	}
	return out
}

func (a *API) changeMember(ctx context.Context, o api.MembershipRequest, c membership.Change) (adminapi.WitnessesBody, error) {
	ctx, cancel := context.WithTimeout(ctx, memberTime)
	defer cancel()
	c.By, c.Reason, c.Override = sign(ctx, o.By, o.Reason).by, o.Reason, o.Override
	do := a.opts.Membership.ChangeMembership
	if o.DryRun {
		do = a.opts.Membership.EvaluateMembershipChange
	}
	v, err := do(ctx, c)
	if err != nil {
		return adminapi.WitnessesBody{}, err
	}
	return a.changed(ctx, &v), nil
}

// changed is members after a change, which the leader has made: this witness may not have heard of it yet.
func (a *API) changed(ctx context.Context, v *membership.ChangeEvaluation) adminapi.WitnessesBody {
	if _, err := a.read(ctx, true); err != nil {
		a.log.Debug("the list of witnesses in the response may be outdated", "err", err) // it is done all the same
	}
	return a.members(v)
}
