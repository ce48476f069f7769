package httpapi

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/alert/condition"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
)

// listConditions returns the conditions (current problems) that the caller may read, the most
// urgent first.
func (a *API) listConditions(ctx context.Context, s *witness.State, _ *ReadInput) (api.ConditionsBody, error) {
	v, canRead := a.viewOf(s), a.newReadFilter(ctx, s)
	conditions := a.visibleConditions(ctx, v, evaluateVisibleHealth(v, canRead), canRead)
	return api.ConditionsBody{Conditions: apiconv.Slice(conditions, apiconv.Condition)}, nil
}

// evaluateVisibleHealth returns the health, by name, of each cluster that the caller may read or
// that has a host that the caller may read.
func evaluateVisibleHealth(v witness.View, canRead func(cluster, host string) bool) map[string]health.Health {
	canReadHost := func(m cluster.MemberSpec) bool { return canRead("", m.Host) }
	out := map[string]health.Health{}
	for name, c := range v.State.Clusters() {
		if canRead(name, "") || slices.ContainsFunc(c.Spec.Members, canReadHost) {
			out[name] = v.Health(name)
		}
	}
	return out
}

// visibleConditions returns the current problems that the caller may read, the most urgent first. A
// caller who may not read everything also gets the problems with the caller's own quotas.
func (a *API) visibleConditions(
	ctx context.Context, v witness.View, healths map[string]health.Health, canRead func(cluster, host string) bool,
) []alert.Condition {
	out := a.opts.Conditions(ctx, v, healths)
	if !canRead("", "") {
		out = slices.DeleteFunc(out, func(c alert.Condition) bool { return !isConditionVisible(&c, canRead) })
		out = append(out, condition.QuotaConditions(a.backend.NodeInfo().Name, a.visibleQuotaUsage(ctx, canRead))...)
	}
	slices.SortStableFunc(out, func(x, y alert.Condition) int { return urgencyRank(&y) - urgencyRank(&x) })
	return cloneNonNil(out)
}

// urgencyRank returns 2 for a severe condition, 0 for mere advice, and 1 for all others.
func urgencyRank(c *alert.Condition) int {
	switch {
	case c.Severe:
		return 2
	case c.Severity == alert.Info:
		return 0
	}
	return 1
}

// isConditionVisible reports whether a caller with restricted read access may see a condition.
// Problems with the availability of the witnesses are visible to all callers, because every cluster
// depends on them.
func isConditionVisible(c *alert.Condition, canRead func(cluster, host string) bool) bool {
	switch {
	// An unconfigured cluster is known only by its Patroni scope (its name in Patroni), which may
	// equal the name of a configured cluster that the caller may read.
	case c.Kind == alert.ClusterNotConfigured:
		return false
	case c.Host != "" && c.Subject == alert.Subject(alert.Unfenceable, c.Host) && canRead("", c.Host):
		return true
	case c.Cluster != "":
		return canRead(c.Cluster, "")
	case c.Host != "":
		return canRead("", c.Host)
	case len(c.Affects) > 0:
		return canReadAllClusters(canRead, c.Affects)
	}
	if c.Subject == alert.Subject(alert.WitnessDown, "") {
		return true
	}
	witnessKinds := []string{
		alert.NoQuorum, alert.MembershipChangePending, alert.WitnessCount, alert.WitnessPlacement,
		alert.WitnessCPUStarved,
	}
	return slices.Contains(witnessKinds, c.Kind)
}

// visibleQuotaUsage returns the quota usage of this witness. A caller who may not read everything
// gets only the caller's own quotas.
func (a *API) visibleQuotaUsage(ctx context.Context, canRead func(cluster, host string) bool) []connlimit.Usage {
	if a.opts.QuotaUsage == nil {
		return nil
	}
	return slices.DeleteFunc(a.opts.QuotaUsage(), func(u connlimit.Usage) bool {
		return !canRead("", "") && (u.Owner == "" || u.Owner != callerOf(ctx).identity.Name)
	})
}

// defaultConditions replaces a nil Options.Conditions. It keeps no history, so every condition
// appears to have started at the time of the last log entry.
func (a *API) defaultConditions(_ context.Context, v witness.View, healths map[string]health.Health) []alert.Condition {
	table := condition.Evaluator{Observe: func() condition.Observed {
		n := a.backend.NodeInfo()
		o := condition.Observed{
			Witnesses:        n.Witnesses,
			HeartbeatTimeout: n.HeartbeatTimeout,
			SupportsAuth:     a.opts.Authenticator != nil,
		}
		if a.opts.Drift != nil {
			o.Drift = a.opts.Drift.LastDifferences()
		}
		return o
	}}
	out, s := table.Evaluate(v, healths), v.State
	alertView := alert.View{State: &s.Alerts, Config: s.Config.AlertConfig(), Wall: time.UnixMilli(s.Wall)}
	new(alert.Tracker).Annotate(alertView, out)
	return out
}

type runbookInput struct {
	Kind string `path:"kind" maxLength:"63" doc:"kind of alert, as listed by 'witnessctl alert kinds'"`
}

// getRunbook returns the runbook for a kind of alert as plain text. It needs no authentication:
// runbooks are documentation, and a user who follows the link in a notification has a browser but
// no token.
func getRunbook(_ context.Context, in *runbookInput) (*file, error) {
	k := alert.KindOf(in.Kind)
	// An unknown kind has no description of its impact.
	if k.Impact == "" {
		return nil, errorf(entry.CodeNotFound, "unknown alert kind %q. List the kinds with `witnessctl alert kinds`",
			in.Kind)
	}
	return &file{"text/plain; charset=utf-8", []byte(k.Runbook())}, nil
}
