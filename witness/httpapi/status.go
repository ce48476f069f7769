package httpapi

import (
	"context"
	"fmt"
	"slices"

	"github.com/danielgtaylor/huma/v2"

	"quorate/witness"
	"quorate/witness/lobby"
)

// How much the witnesses can still lose, as version 0.1 words it.
const (
	Protected      = "protected"        // at least one more may fail
	OneMoreFailure = "one more failure" // the next failure stops decisions
	Unprotected    = "unprotected"      // no majority: nothing is decided
)

// StatusBody is the witness cluster at a glance.
type StatusBody struct {
	Meta
	Health     witness.Health    `json:"health" doc:"the headline: the worst of the witnesses and the clusters"`
	Witnesses  witness.Health    `json:"witnesses" doc:"how protected the witnesses themselves are"`
	Words      map[string]int    `json:"words" doc:"how many clusters are how protected"`
	Protection string            `json:"protection" enum:"protected,one more failure,unprotected" doc:"of the witnesses, for clients of version 0.1"`
	Text       string            `json:"text" doc:"protection in one sentence, for clients of version 0.1"`
	Site       string            `json:"site,omitempty"`
	Version    string            `json:"version"`
	Role       string            `json:"role" doc:"of the witness that answers"`
	Leader     string            `json:"leader,omitempty"`
	Term       uint64            `json:"term"`
	ClusterID  string            `json:"cluster_id" doc:"identity of the witness cluster"`
	Digest     string            `json:"digest" doc:"fingerprint of the state: equal on witnesses with the same index"`
	Level      int               `json:"level" doc:"feature level in use: that of the oldest version that took part when it was last raised"`
	Config     uint64            `json:"config_version"`
	LastEvent  uint64            `json:"last_event" doc:"sequence number of the newest event"`
	Head       string            `json:"head,omitempty" doc:"hash of that event, which covers all before it"`
	Machine    string            `json:"machine,omitempty" doc:"under the witness that answers, in one line; GET /v1/hardware has it all"`
	Members    []NodeMember      `json:"members"`
	Clusters   map[string]int    `json:"clusters" doc:"how many clusters are in which state, for clients of version 0.1"`
	Attention  []Attention       `json:"attention" doc:"what is not as it should be"`
	Room       []lobby.Use       `json:"room,omitempty" doc:"how full the witness that answers is"`
	Pending    []*witness.Action `json:"pending" doc:"actions that wait for an executor"`

	Former []witness.FormerAddress `json:"former,omitempty" doc:"addresses that witnesses have left, and that none has now"`
}

func (a *API) routeStatus(h huma.API) {
	register(a, h, huma.Operation{OperationID: "status", Method: "GET", Path: "/v1/status", Summary: "The witnesses, and what needs attention", Tags: []string{"witnesses"}},
		func(ctx context.Context, in *ReadInput) (*answer[StatusBody], error) {
			s, err := a.read(ctx, in.Consistent)
			if err != nil {
				return nil, err
			}
			sees := a.sees(ctx, s)
			out := a.status(s, sees)
			if a.opts.Room != nil {
				out.Room = slices.DeleteFunc(a.opts.Room(), func(u lobby.Use) bool { return !sees("", "") && (u.Owner == "" || u.Owner != callerOf(ctx).who.Name) })
				out.Attention = append(out.Attention, RoomAttention(out.Node, out.Room)...)
			}
			for i, at := range out.Attention {
				if at.Cluster == "" && at.Host == "" { // a host may have the name of a witness
					out.Attention[i].Do = witness.ForAppliances(at.Do, Appliances(out.Members))
				}
			}
			return &answer[StatusBody]{out}, nil
		}, nil)
}

func (a *API) status(s *witness.State, sees func(cluster, host string) bool) StatusBody {
	n := a.b.Node()
	out := StatusBody{
		Meta: a.meta(s), Site: n.Site, Version: n.Version, Role: n.Role, Leader: n.Leader, Term: n.Term,
		ClusterID: fmt.Sprintf("%016x", s.ClusterID), Digest: fmt.Sprintf("%016x", s.Digest()),
		Level: s.Level, Config: s.ConfigVersion, LastEvent: s.LastEvent(), Head: s.Head(), Members: n.Members,
		Clusters: map[string]int{StateOK: 0, StateGuarded: 0, StateHeld: 0, StateVacant: 0}, Attention: []Attention{}, Words: map[string]int{},
		Pending: slices.DeleteFunc(s.PendingActions(), func(act *witness.Action) bool { return !sees(act.Cluster, act.Host) }),
	}
	v := a.view(s)
	out.Witnesses = v.Witnesses()
	out.Witnesses.Do = witness.ForAppliances(out.Witnesses.Do, Appliances(n.Members))
	out.Protection, out.Text = rung(out.Witnesses), out.Witnesses.Why
	if out.Protection != OneMoreFailure { // the sentence begins with it
		out.Text = out.Protection + ": " + out.Text
	}
	if sees("", "") {
		out.Machine = a.machine()
		out.Former = formerAddresses(s, n)
	}
	if out.Members == nil {
		out.Members = []NodeMember{}
	}
	if out.Pending == nil {
		out.Pending = []*witness.Action{}
	}
	var clusters []witness.Health
	healths := map[string]witness.Health{}
	for name, c := range s.Clusters() {
		if !sees(name, "") {
			continue
		}
		h := v.Health(name)
		clusters = append(clusters, h)
		out.Clusters[clusterState(c, h)]++
		out.Words[string(h.Word)]++
		healths[name] = h
	}
	out.Health = witness.Headline(out.Witnesses, clusters)
	out.Attention = a.attention(s, n, healths, sees)
	return out
}

// rung words the health of the witnesses as version 0.1 did.
func rung(h witness.Health) string {
	switch h.Word {
	case witness.Protected:
		return Protected
	case witness.Unprotected:
		return OneMoreFailure
	}
	return Unprotected
}
