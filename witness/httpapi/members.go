package httpapi

import (
	"cmp"
	"context"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"quorate/witness"
)

// Membership changes which witnesses there are. All methods return a
// *witness.Error and may take tens of seconds.
type Membership interface {
	// JudgeMember says what a change would lead to, and which rule forbids it;
	// nothing is changed.
	JudgeMember(ctx context.Context, c witness.MemberChange) (witness.MemberVerdict, error)
	// ChangeMember makes a change, or names the rule that forbids it. After a
	// no-quorum error it may be repeated, and goes on where it stopped.
	ChangeMember(ctx context.Context, c witness.MemberChange) (witness.MemberVerdict, error)
	// TransferLeadership makes the named witness the leader, or any other if
	// name is empty.
	TransferLeadership(ctx context.Context, name string) error
}

// memberTime bounds a change of membership; a new witness copies the log in it.
const memberTime = time.Minute

// MemberOrder says who wants a change of membership, and how.
type MemberOrder struct {
	By       string   `json:"by,omitempty" maxLength:"200"`
	Reason   string   `json:"reason,omitempty" maxLength:"200" doc:"why, for the record"`
	Override []string `json:"override,omitempty" maxItems:"10" doc:"ids of the rules to override; those that protect the quorum cannot be"`
	DryRun   bool     `json:"dry_run,omitempty" doc:"say what would be done and change nothing"`
}

// NewMember names a witness to take in.
type NewMember struct {
	Name string `json:"name" minLength:"1" maxLength:"63" doc:"a name that no witness ever had: not that of one whose disk was lost"`
	Peer string `json:"peer" minLength:"1" maxLength:"255" doc:"host:port of its peer port"`
	MemberOrder
}

// MembersBody has the witnesses, and what a change of them leads to.
type MembersBody struct {
	Meta
	Leader  string                 `json:"leader,omitempty"`
	Members []NodeMember           `json:"members"`
	Verdict *witness.MemberVerdict `json:"verdict,omitempty" doc:"of a change"`

	Entrants []witness.Entrant `json:"entrants,omitempty" doc:"who could come in and has not yet; for those who may read everything"`
}

// VoteOrder gives a vote to a witness, or takes it.
type VoteOrder struct {
	Vote bool `json:"vote"`
	MemberOrder
}

// AddressOrder says where a witness is now.
type AddressOrder struct {
	Peer string `json:"peer" minLength:"1" maxLength:"255" doc:"host:port of its peer port; it has to answer there"`
	MemberOrder
}

type removeInput struct {
	Name     string   `path:"name" maxLength:"63"`
	By       string   `query:"by" maxLength:"200"`
	Reason   string   `query:"reason" maxLength:"200"`
	Override []string `query:"override" maxItems:"10"`
	DryRun   bool     `query:"dry_run"`
}

type namedInput[T any] struct {
	Name string `path:"name" maxLength:"63"`
	Body T
}

type leaderInput struct {
	Body struct {
		To string `json:"to,omitempty" maxLength:"63" doc:"the witness that shall lead; without it, any other"`
	}
}

func (a *API) routeMembers(h huma.API) {
	tags := []string{"witnesses"}
	register(a, h, huma.Operation{OperationID: "list-members", Method: "GET", Path: "/v1/members", Summary: "The witnesses", Tags: tags},
		func(ctx context.Context, in *ReadInput) (*answer[MembersBody], error) {
			s, err := a.read(ctx, in.Consistent)
			if err != nil {
				return nil, err
			}
			out := a.members(nil)
			if a.sees(ctx, s)("", "") {
				out.Body.Entrants = s.Entrants(a.memberNames(), time.Now().UnixMilli())
			}
			return out, nil
		}, nil)
	register(a, h, huma.Operation{OperationID: "check-members", Method: "GET", Path: "/v1/members/check", Summary: "What a single failure would take from the witnesses", Tags: tags},
		func(ctx context.Context, in *ReadInput) (*answer[MemberCheck], error) {
			s, err := a.read(ctx, in.Consistent)
			if err != nil {
				return nil, err
			}
			return &answer[MemberCheck]{a.checkMembers(s)}, nil
		}, nil)
	register(a, h, huma.Operation{OperationID: "add-member", Method: "POST", Path: "/v1/members", Summary: "Take a witness in", Tags: tags},
		func(ctx context.Context, in *answer[NewMember]) (*answer[MembersBody], error) {
			return a.changeMember(ctx, in.Body.change(witness.MemberAdd, in.Body.Name, "", in.Body.Peer), in.Body.DryRun)
		}, nil)
	register(a, h, huma.Operation{OperationID: "remove-member", Method: "DELETE", Path: "/v1/members/{name}", Summary: "Take a witness out for good", Tags: tags},
		func(ctx context.Context, in *removeInput) (*answer[MembersBody], error) {
			order := MemberOrder{By: in.By, Reason: in.Reason, Override: in.Override}
			return a.changeMember(ctx, order.change(witness.MemberRemove, in.Name, "", ""), in.DryRun)
		}, nil)
	register(a, h, huma.Operation{OperationID: "replace-member", Method: "POST", Path: "/v1/members/{name}/replace", Summary: "Take a witness in, and another one out", Tags: tags},
		func(ctx context.Context, in *namedInput[NewMember]) (*answer[MembersBody], error) {
			return a.changeMember(ctx, in.Body.change(witness.MemberReplace, in.Name, in.Body.Name, in.Body.Peer), in.Body.DryRun)
		}, nil)
	register(a, h, huma.Operation{OperationID: "update-member", Method: "POST", Path: "/v1/members/{name}/address", Summary: "Look for a witness at another address", Tags: tags},
		func(ctx context.Context, in *namedInput[AddressOrder]) (*answer[MembersBody], error) {
			return a.changeMember(ctx, in.Body.change(witness.MemberUpdate, in.Name, "", in.Body.Peer), in.Body.DryRun)
		}, nil)
	register(a, h, huma.Operation{OperationID: "set-vote", Method: "POST", Path: "/v1/members/{name}/vote", Summary: "Give a witness a vote, or take it", Tags: tags},
		func(ctx context.Context, in *namedInput[VoteOrder]) (*answer[MembersBody], error) {
			op := witness.MemberDemote
			if in.Body.Vote {
				op = witness.MemberPromote
			}
			return a.changeMember(ctx, in.Body.change(op, in.Name, "", ""), in.Body.DryRun)
		}, nil)
	register(a, h, huma.Operation{OperationID: "move-leader", Method: "POST", Path: "/v1/leader", Summary: "Let another witness lead", Tags: tags},
		func(ctx context.Context, in *leaderInput) (*answer[MembersBody], error) {
			if a.opts.Membership == nil {
				return nil, errAlone
			}
			ctx, cancel := context.WithTimeout(ctx, memberTime)
			defer cancel()
			if err := a.opts.Membership.TransferLeadership(ctx, in.Body.To); err != nil {
				return nil, err
			}
			led := witness.MemberCmd{Op: witness.MemberLead, Name: cmp.Or(in.Body.To, a.b.Node().Leader, "another one"), By: sign(ctx, "", "").by}
			if a.b.State().Level >= witness.Needs(led) {
				if _, err := a.propose(ctx, led); err != nil {
					a.log.Warn("who moved the leadership is not recorded", "by", led.By, "err", err)
				}
			}
			return a.changed(ctx, nil), nil
		}, nil)
}

var errAlone = errorf(witness.CodeNotFound, "this witness stands alone: it has no membership to change")

func (o *MemberOrder) change(op, name, with, peer string) witness.MemberChange {
	return witness.MemberChange{Op: op, Name: name, With: with, Peer: peer, By: o.By, Reason: o.Reason, Override: o.Override}
}

func (a *API) members(v *witness.MemberVerdict) *answer[MembersBody] {
	n := a.b.Node()
	return &answer[MembersBody]{MembersBody{a.meta(a.b.State()), n.Leader, append([]NodeMember{}, n.Members...), v, nil}}
}

func (a *API) memberNames() []string {
	var out []string
	for _, m := range a.b.Node().Members {
		out = append(out, m.Name)
	}
	return out
}

func (a *API) changeMember(ctx context.Context, c witness.MemberChange, dry bool) (*answer[MembersBody], error) {
	if a.opts.Membership == nil {
		return nil, errAlone
	}
	ctx, cancel := context.WithTimeout(ctx, memberTime)
	defer cancel()
	c.By = sign(ctx, c.By, c.Reason).by
	do := a.opts.Membership.ChangeMember
	if dry {
		do = a.opts.Membership.JudgeMember
	}
	v, err := do(ctx, c)
	if err != nil {
		return nil, err
	}
	return a.changed(ctx, &v), nil
}

// changed is members after a change, which the leader has made: this witness may not have heard of it yet.
func (a *API) changed(ctx context.Context, v *witness.MemberVerdict) *answer[MembersBody] {
	if _, err := a.read(ctx, true); err != nil {
		a.log.Debug("the witnesses after a change may be out of date", "err", err) // it is done all the same
	}
	return a.members(v)
}
