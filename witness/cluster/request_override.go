package cluster

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
)

const (
	// RuleBehind keeps a lease from a member that may lack data. A switchover that overrides this
	// rule accepts the loss.
	RuleBehind = "lease.behind"
	// RuleSharedHost refuses to power off a shared host while it runs the healthy primary of
	// another lease that has no successor.
	RuleSharedHost = "lease.shared-host"
)

// OverridableRules lists the built-in rules that a power-off or a reboot may override by name. The
// other built-in rules protect the safety rules and cannot be overridden.
var OverridableRules = []string{"fence.blast-radius", "fence.primary", "fence.rate", RuleSharedHost, "reboot.kept-off"}

// Overrides reports whether the request overrides a rule.
func (r *Request) Overrides(rule string) bool { return slices.Contains(r.Override, rule) }

// CanAcceptLoss reports whether [RuleBehind] applies to the cluster. Patroni and Pacemaker choose
// their own successors.
func (c *Cluster) CanAcceptLoss() bool { return c.Traits().AcceptsLoss }

// acceptsLoss reports whether the request is a switchover that may promote a replica that lacks
// data.
func (r *Request) acceptsLoss(c *Cluster) bool {
	return r.Kind == RequestSwitchover && c.CanAcceptLoss() && r.Overrides(RuleBehind)
}

func (r *Request) powersOff() bool { return r.Kind == RequestFenceOff || r.Kind == RequestReboot }

// overridableRules returns the rules that a request may override.
func (s *Registry) overridableRules(request *Request) []string {
	if request.powersOff() {
		return slices.Concat(OverridableRules, s.Policy.RuleIDs())
	}
	if request.Kind == RequestUnblock {
		return []string{RuleUnblockStopped}
	}
	c := s.Cluster(request.Cluster)
	if request.Kind == RequestSwitchover && c != nil && c.CanAcceptLoss() {
		return []string{RuleBehind}
	}
	return nil
}

// UnknownOverrides returns a validation error for each override that is not one of the known rules.
// The subject names what was requested, such as "this request".
func UnknownOverrides(overrides, known []string, subject string) (errs []string) {
	choices := "No override is allowed here, so remove the override"
	if len(known) > 0 {
		choices = "Use one of " + strings.Join(known, ", ")
	}
	for _, rule := range overrides {
		if !slices.Contains(known, rule) {
			errs = append(errs,
				fmt.Sprintf("%s cannot override the rule %q. %s", subject, textutil.TruncateDetail(rule), choices))
		}
	}
	return errs
}

// OverrideErrors returns a validation error for each override that does not apply to a request.
func (s *Registry) OverrideErrors(request *Request) []string {
	if len(request.Override) > maxOverrides {
		return []string{fmt.Sprintf("a request can override at most %d rules", maxOverrides)}
	}
	if len(request.Override) == 0 {
		return nil
	}
	return UnknownOverrides(request.Override, s.overridableRules(request), "this request")
}

const maxOverrides = 20
