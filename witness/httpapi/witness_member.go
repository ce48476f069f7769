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

// Membership changes the set of witnesses. All methods may take tens of seconds, and their errors
// are of type *entry.Error.
type Membership interface {
	// EvaluateMembershipChange returns what a change would lead to, and any rule that forbids it.
	// It changes nothing.
	EvaluateMembershipChange(ctx context.Context, c membership.Change) (membership.ChangeEvaluation, error)
	// ChangeMembership makes a change, or names the rule that forbids it. After a no-quorum error,
	// the call can be repeated, and continues where it stopped.
	ChangeMembership(ctx context.Context, c membership.Change) (membership.ChangeEvaluation, error)
	// TransferLeadership makes the named witness the leader, or any other if
	// name is empty.
	TransferLeadership(ctx context.Context, name string) error
}

// membershipChangeTimeout limits one change of membership, including the time in which a new
// witness copies the Raft log.
const membershipChangeTimeout = time.Minute

type removeWitnessInput struct {
	Name     string   `path:"name" maxLength:"63"`
	By       string   `query:"by" maxLength:"200"`
	Reason   string   `query:"reason" maxLength:"200"`
	Override []string `query:"override" maxItems:"10"`
	DryRun   bool     `query:"dry_run"`
}

func (in *removeWitnessInput) accessTarget(*witness.State) access.Target {
	return access.Target{Witness: in.Name}
}

// namedInput is an input with the name of an object in the path, and a JSON body.
type namedInput[T any] struct {
	Name string `path:"name" maxLength:"63"`
	Body T
}

type leaderInput struct {
	Body struct {
		To string `json:"to,omitempty" maxLength:"63" doc:"name of the new Raft leader; if omitted, any other witness can become the leader"`
	}
}

type addWitnessInput struct{ Body api.AddWitnessRequest }

func (in *addWitnessInput) accessTarget(*witness.State) access.Target {
	return access.Target{Witness: in.Body.Name}
}

// listWitnesses returns the witnesses. A caller who may read everything also gets the pending
// witnesses, which are not members yet.
func (a *API) listWitnesses(ctx context.Context, s *witness.State, _ *ReadInput) (adminapi.WitnessesBody, error) {
	out := a.witnessesBody(nil)
	if a.newReadFilter(ctx, s)("", "") {
		pending := s.PendingWitnesses(a.witnessNames(), time.Now().UnixMilli())
		out.PendingWitnesses = apiconv.Slice(pending, apiconv.PendingWitness)
	}
	return out, nil
}

func (a *API) addWitness(ctx context.Context, in *addWitnessInput) (adminapi.WitnessesBody, error) {
	return a.changeMembership(ctx, in.Body.MembershipRequest, membership.Change{
		Op:   membership.OpAdd,
		Name: in.Body.Name,
		Peer: in.Body.Peer,
	})
}

func (a *API) removeWitness(ctx context.Context, in *removeWitnessInput) (adminapi.WitnessesBody, error) {
	return a.changeMembership(ctx, api.MembershipRequest{
		By:       in.By,
		Reason:   in.Reason,
		Override: in.Override,
		DryRun:   in.DryRun,
	}, membership.Change{Op: membership.OpRemove, Name: in.Name})
}

func (a *API) replaceWitness(
	ctx context.Context, in *namedInput[api.AddWitnessRequest],
) (adminapi.WitnessesBody, error) {
	return a.changeMembership(ctx, in.Body.MembershipRequest, membership.Change{
		Op:          membership.OpReplace,
		Name:        in.Name,
		Replacement: in.Body.Name,
		Peer:        in.Body.Peer,
	})
}

func (a *API) setWitnessAddress(
	ctx context.Context, in *namedInput[api.WitnessAddressRequest],
) (adminapi.WitnessesBody, error) {
	return a.changeMembership(ctx, in.Body.MembershipRequest, membership.Change{
		Op:   membership.OpUpdate,
		Name: in.Name,
		Peer: in.Body.Peer,
	})
}

// setVote makes a witness a voter or a non-voter in Raft.
func (a *API) setVote(ctx context.Context, in *namedInput[api.WitnessVoteRequest]) (adminapi.WitnessesBody, error) {
	op := membership.OpDemote
	if in.Body.Vote {
		op = membership.OpPromote
	}
	return a.changeMembership(ctx, in.Body.MembershipRequest, membership.Change{Op: op, Name: in.Name})
}

// moveLeader transfers the Raft leadership, and then records who requested that. A failure to
// record it is only logged, because the transfer has already happened.
func (a *API) moveLeader(ctx context.Context, in *leaderInput) (adminapi.WitnessesBody, error) {
	ctx, cancel := context.WithTimeout(ctx, membershipChangeTimeout)
	defer cancel()
	if err := a.opts.Membership.TransferLeadership(ctx, in.Body.To); err != nil {
		return adminapi.WitnessesBody{}, err
	}
	record := membership.RecordChange{
		Op:   membership.OpTransferLeadership,
		Name: cmp.Or(in.Body.To, a.backend.NodeInfo().Leader, "unknown"),
		By:   resolveAuthor(ctx, "", "").by,
	}
	if _, err := a.propose(ctx, record); err != nil {
		a.log.Warn("the Raft leadership was transferred, but the audit log may not show who requested the transfer",
			"by", record.By, "err", err)
	}
	return a.witnessesBodyAfterChange(ctx, nil), nil
}

// witnessesBody returns the current witnesses and the Raft leader, with the evaluation v of a
// change if there is one.
func (a *API) witnessesBody(v *membership.ChangeEvaluation) adminapi.WitnessesBody {
	n := a.backend.NodeInfo()
	return adminapi.WitnessesBody{
		Meta:      a.metaOf(a.backend.State()),
		Leader:    n.Leader,
		Witnesses: cloneNonNil(n.Witnesses),
		Verdict:   v,
	}
}

func (a *API) witnessNames() []string {
	var out []string
	for _, m := range a.backend.NodeInfo().Witnesses {
		out = append(out, m.Name)
	}
	return out
}

// changeMembership makes a change to the set of witnesses in the caller's name, or only evaluates
// it in a dry run. It returns the resulting list of witnesses.
func (a *API) changeMembership(
	ctx context.Context, req api.MembershipRequest, change membership.Change,
) (adminapi.WitnessesBody, error) {
	ctx, cancel := context.WithTimeout(ctx, membershipChangeTimeout)
	defer cancel()
	change.By = resolveAuthor(ctx, req.By, req.Reason).by
	change.Reason = req.Reason
	change.Override = req.Override
	do := a.opts.Membership.ChangeMembership
	if req.DryRun {
		do = a.opts.Membership.EvaluateMembershipChange
	}
	v, err := do(ctx, change)
	if err != nil {
		return adminapi.WitnessesBody{}, err
	}
	return a.witnessesBodyAfterChange(ctx, &v), nil
}

// witnessesBodyAfterChange returns the list of witnesses after a change. It first waits for a
// current state, because the Raft leader has made the change and this witness may not have applied
// it yet.
func (a *API) witnessesBodyAfterChange(ctx context.Context, v *membership.ChangeEvaluation) adminapi.WitnessesBody {
	if _, err := a.readState(ctx, true); err != nil {
		// The change has succeeded regardless.
		a.log.Debug("the list of witnesses in the response may be outdated", "err", err)
	}
	return a.witnessesBody(v)
}
