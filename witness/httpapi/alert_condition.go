package httpapi

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/alert/condition"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
)

func (a *API) listConditions(ctx context.Context, s *witness.State, _ *ReadInput) (api.ConditionsBody, error) {
	v, sees := a.view(s), a.sees(ctx, s)
	return api.ConditionsBody{Conditions: apiconv.Slice(a.conditions(ctx, v, healths(v, sees), sees), apiconv.Condition)}, nil
}

// healths judges the clusters that a reader sees, or of which they see a host.
func healths(v witness.View, sees func(cluster, host string) bool) map[string]health.Health {
	out := map[string]health.Health{}
	for name, c := range v.State.Clusters() {
		if sees(name, "") || slices.ContainsFunc(c.Spec.Members, func(m cluster.MemberSpec) bool { return sees("", m.Host) }) {
			out[name] = v.Health(name)
		}
	}
	return out
}

// conditions returns those that the caller may see.
func (a *API) conditions(ctx context.Context, v witness.View, healths map[string]health.Health, sees func(cluster, host string) bool) []alert.Condition {
	out := a.opts.Conditions(ctx, v, healths)
	if !sees("", "") {
		out = slices.DeleteFunc(out, func(c alert.Condition) bool { return !visible(&c, sees) })
		out = append(out, condition.QuotaConditions(a.b.NodeInfo().Name, a.room(ctx, sees))...)
	}
	slices.SortStableFunc(out, func(x, y alert.Condition) int { return urgency(&y) - urgency(&x) })
	return list(out)
}

// urgency is highest for what is grave, and lowest for advice.
func urgency(c *alert.Condition) int {
	return textutil.Either(c.Severe, 2, textutil.Either(c.Severity == alert.Info, 0, 1))
}

// visible says whether a condition is for a reader who does not see everything. Each depends on the witnesses.
func visible(c *alert.Condition, sees func(cluster, host string) bool) bool {
	switch {
	case c.Kind == alert.ClusterNotConfigured: // its scope may be the name of another
		return false
	case c.Host != "" && c.Subject == alert.Subject(alert.Unfenceable, c.Host) && sees("", c.Host):
		return true
	case c.Cluster != "":
		return sees(c.Cluster, "")
	case c.Host != "":
		return sees("", c.Host)
	case len(c.Affects) > 0:
		return seesAll(sees, c.Affects)
	}
	return c.Subject == alert.Subject(alert.WitnessDown, "") || slices.Contains([]string{alert.NoQuorum, alert.MembershipChangePending, alert.WitnessCount, alert.WitnessPlacement}, c.Kind)
}

// room returns how full this witness is; for a reader who does not see everything, with what is their own.
func (a *API) room(ctx context.Context, sees func(cluster, host string) bool) []connlimit.Usage {
	if a.opts.QuotaUsage == nil {
		return nil
	}
	return slices.DeleteFunc(a.opts.QuotaUsage(), func(u connlimit.Usage) bool {
		return !sees("", "") && (u.Owner == "" || u.Owner != callerOf(ctx).who.Name)
	})
}

// ownConditions is Options.Conditions of a witness that tracks none: all date from its last entry.
func (a *API) ownConditions(_ context.Context, v witness.View, healths map[string]health.Health) []alert.Condition {
	table := condition.Evaluator{Observe: func() condition.Observed {
		n := a.b.NodeInfo()
		o := condition.Observed{Witnesses: n.Witnesses, HeartbeatTimeout: n.HeartbeatTimeout, SupportsAuth: a.opts.Authenticator != nil}
		if a.opts.Drift != nil {
			o.Drift = a.opts.Drift.LastDifferences()
		}
		return o
	}}
	out, s := table.Evaluate(v, healths), v.State
	new(alert.Tracker).Annotate(alert.View{State: &s.Alerts, Config: s.Config.AlertConfig(), Wall: time.UnixMilli(s.Wall)}, out)
	return out
}

type runbookInput struct {
	Kind string `path:"kind" maxLength:"63" doc:"kind of the condition"`
}

// runbook needs no principal: it is the documentation, and whoever follows the link of a message has a browser and no token.
func runbook(_ context.Context, in *runbookInput) (*file, error) {
	k := alert.KindOf(in.Kind)
	if k.Impact == "" {
		return nil, errorf(entry.CodeNotFound, "unknown alert kind %q. List the kinds with `witnessctl alert kinds`", in.Kind)
	}
	return &file{"text/plain; charset=utf-8", []byte(k.Runbook())}, nil
}
