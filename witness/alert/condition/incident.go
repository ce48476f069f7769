package condition

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// HostDown is the kind of an incident whose cause is a failed or fenced host. No condition has this
// kind, because conditions describe the effect on each cluster.
const HostDown = "host-down"

const (
	// maxCauseDepth limits how far a chain of causes is followed, because causes can form a cycle.
	maxCauseDepth = 4
	// maxSimilarIncidents is the number of incidents of one kind above which they are merged.
	maxSimilarIncidents = 3
)

// hostFailureEffects lists the kinds of condition that the failure of a member's host explains.
var hostFailureEffects = []string{
	alert.ClusterDown, alert.Failover, alert.Suspect, alert.Unprotected, alert.Degraded,
}

// availabilityKinds lists the kinds that are incidents even if a rule has lowered their severity,
// because the overview would otherwise report no problem while a cluster is down.
var availabilityKinds = append([]string{alert.SiteDown, alert.NoQuorum, alert.NoPrimaryYet}, hostFailureEffects...)

// hostFailureTitles completes the title of an incident for each status of a failed host.
var hostFailureTitles = map[string]string{
	api.HostUnreachable: "is unreachable",
	api.HostFenced:      "is fenced",
	api.HostFenceLost:   "was fenced, but may be able to write to Ceph again",
}

// Incident is a group of current conditions that have one cause. Unlike an alert, an incident is
// not stored and has no delay, so it also exists on a witness without a quorum.
type Incident struct {
	// ID identifies the cause, such as site-down/north.
	ID string
	// Kind is the kind of the condition that is the cause, or [HostDown].
	Kind  string
	Title string
	// Site and Host name the site or the host that has failed, if any.
	Site, Host string
	// Conditions has the most urgent condition first.
	Conditions []*alert.Condition

	// staysSeparate is true if the incident is too serious to be merged with similar ones.
	staysSeparate bool
}

// GroupIncidents groups conditions by their cause. The conditions must be sorted with the most
// urgent first, and the incidents keep that order. Low-priority conditions and pending approvals
// are left out. canReadHost reports whether the caller may learn the status of a host.
func GroupIncidents(v witness.View, conditions []*alert.Condition, canReadHost func(string) bool) []*Incident {
	g := incidentGrouper{view: v, canReadHost: canReadHost, bySubject: map[string]*alert.Condition{}}
	var urgent []*alert.Condition
	for _, c := range conditions {
		isLowPriority := c.Severity == alert.Info && !slices.Contains(availabilityKinds, c.Kind)
		if isLowPriority || c.Kind == alert.ApprovalPending {
			continue
		}
		urgent = append(urgent, c)
		g.bySubject[c.Subject] = cmp.Or(g.bySubject[c.Subject], c)
	}
	var incidents []*Incident
	// Causes with the same title, such as lost writes of two members, would look like duplicates.
	byTitle := map[string]*Incident{}
	for _, c := range urgent {
		cause := g.findCause(c)
		if byTitle[cause.Title] == nil {
			byTitle[cause.Title] = cause
			incidents = append(incidents, cause)
		}
		byTitle[cause.Title].Conditions = append(byTitle[cause.Title].Conditions, c)
	}
	return mergeSimilarIncidents(incidents)
}

type incidentGrouper struct {
	view        witness.View
	canReadHost func(string) bool
	bySubject   map[string]*alert.Condition
}

// findCause returns an incident without conditions that describes the root cause of c.
func (g *incidentGrouper) findCause(c *alert.Condition) *Incident {
	for range maxCauseDepth {
		i := slices.IndexFunc(c.Causes, func(subject string) bool { return g.bySubject[subject] != nil })
		// A site failure can join the earlier alert about its witness, but is not caused by it.
		if i < 0 || c.Kind == alert.SiteDown {
			break
		}
		c = g.bySubject[c.Causes[i]]
	}
	if name, status := g.findFailedHost(c); name != "" {
		title := "Host " + name + " " + hostFailureTitles[status]
		return &Incident{
			ID: HostDown + "/" + name, Kind: HostDown, Host: name, Title: title,
			staysSeparate: status == api.HostFenceLost,
		}
	}
	incident := &Incident{ID: c.Subject, Kind: c.Kind, Title: describeCause(c)}
	if c.Kind == alert.SiteDown {
		incident.Site = c.Site
		incident.staysSeparate = true
	}
	return incident
}

// findFailedHost returns the host whose failure explains a condition, with the status of that host.
// It prefers the host of the primary, and then that of the primary that is being replaced. The name
// is empty if there is no such host.
func (g *incidentGrouper) findFailedHost(c *alert.Condition) (name, status string) {
	var candidates []string
	if c.Kind == alert.Unfenceable {
		candidates = []string{c.Host}
	}
	if cl := g.view.State.Cluster(c.Cluster); cl != nil && slices.Contains(hostFailureEffects, c.Kind) {
		candidates = []string{cl.PrimaryHost}
		if cl.Primary == "" || c.Kind == alert.Failover {
			candidates = append(candidates, findReplacedHost(cl))
		}
		// The failure of a replica does not explain why the primary is suspect, down or replaced.
		concernsPrimary := c.Kind == alert.Suspect || c.Kind == alert.Failover || cl.PendingFence != nil
		if !concernsPrimary || !cl.Traits().SinglePrimary {
			for _, m := range cl.Spec.Members {
				candidates = append(candidates, m.Host)
			}
		}
	}
	for _, name := range candidates {
		if name == "" || !g.canReadHost(name) {
			continue
		}
		if status := HostStatus(g.view, name); hostFailureTitles[status] != "" {
			return name, status
		}
	}
	return "", ""
}

// findReplacedHost returns the host of the old primary in the latest change of primary, or "".
func findReplacedHost(c *cluster.Cluster) string {
	if len(c.Transitions) == 0 {
		return ""
	}
	if previous := c.Spec.Member(c.Transitions[len(c.Transitions)-1].From); previous != nil {
		return previous.Host
	}
	return ""
}

// describeCause returns a short headline for a condition, which names the affected object.
func describeCause(c *alert.Condition) string {
	title := alert.KindOf(c.Kind).Title
	// The titles of these kinds refer to "a cluster", "a site" and so on, which the name replaces.
	for _, object := range [][2]string{{"site", c.Site}, {"cluster", c.Cluster}, {"host", c.Host}} {
		noun, name := object[0], object[1]
		before, after, isMentioned := strings.Cut(title, "a "+noun)
		isWholeNoun := !strings.HasPrefix(after, " member") && !strings.HasPrefix(after, "'")
		if isMentioned && isWholeNoun && name != "" {
			return capitalize(before + noun + " " + name + after)
		}
	}
	if name := cmp.Or(c.Cluster, c.Host, c.Witness, c.DNS); name != "" {
		return capitalize(title) + " (" + name + ")"
	}
	return capitalize(title)
}

func capitalize(text string) string { return strings.ToUpper(text[:1]) + text[1:] }

// mergeSimilarIncidents replaces many incidents of one kind with a single incident, so that a
// thousand unprotected clusters do not hide a different problem.
func mergeSimilarIncidents(incidents []*Incident) (out []*Incident) {
	counts := map[string]int{}
	for _, incident := range incidents {
		if !incident.staysSeparate {
			counts[incident.Kind]++
		}
	}
	merged := map[string]*Incident{}
	for _, incident := range incidents {
		kind := incident.Kind
		if counts[kind] <= maxSimilarIncidents || incident.staysSeparate {
			out = append(out, incident)
			continue
		}
		if merged[kind] == nil {
			title := fmt.Sprintf("%d similar problems: %s", counts[kind], alert.KindOf(kind).Title)
			if kind == HostDown {
				title = fmt.Sprintf("%d hosts have failed", counts[kind])
			}
			merged[kind] = &Incident{ID: "many/" + kind, Kind: kind, Title: title}
			out = append(out, merged[kind])
		}
		merged[kind].Conditions = append(merged[kind].Conditions, incident.Conditions...)
	}
	return out
}

// HostStatus returns one of the host statuses of package api, such as [api.HostUp]. The status is
// for display, and no failover rule uses it. A host is up only if it is in contact with the
// witnesses. Without a quorum, every status is unknown.
func HostStatus(v witness.View, name string) string {
	state := v.State.Host(name)
	// The last report of a witness that is down can still name a connection.
	hasConnection := slices.ContainsFunc(state.Signals, func(sig host.Signal) bool {
		isOpen := sig.Kind == host.SignalSession && !sig.Down
		if !isOpen {
			return false
		}
		isAvailable, _ := v.Availability(sig.Witness)
		return isAvailable
	})
	isUnreachable, _ := hostReachability(v, name)
	switch {
	case v.NoQuorumFor > 0:
		return api.HostUnknown
	case state.HasLostStorageFence(), state.Fenced && state.SignOfLife != message.None:
		return api.HostFenceLost
	case state.Fenced:
		return api.HostFenced
	case hasConnection:
		return api.HostUp
	case isUnreachable:
		return api.HostUnreachable
	case isHostUnresponsive(v, name):
		return api.HostUnknown
	}
	return api.HostUp
}
