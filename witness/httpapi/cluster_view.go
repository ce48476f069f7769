package httpapi

import (
	"cmp"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/message"
)

// ClusterView is a cluster as the API shows it.
type ClusterView struct {
	Name         string                `json:"name"`
	Kind         string                `json:"kind"`
	Health       health.Health         `json:"health" doc:"how protected it is now: the word that everything shows"`
	Text         string                `json:"text" doc:"as health.why"`
	Epoch        uint64                `json:"epoch" doc:"rises with every grant; the fencing token"`
	Holder       string                `json:"holder,omitempty" doc:"member that holds the leader key"`
	HolderHost   string                `json:"holder_host,omitempty"`
	HeldFor      float64               `json:"held_for,omitempty" doc:"seconds of cluster time since the grant"`
	Last         string                `json:"last,omitempty" doc:"the holder before, while vacant"`
	Zone         string                `json:"zone,omitempty"`
	Members      []MemberView          `json:"members"`
	PendingFence *api.PendingFence     `json:"pending_fence,omitempty" doc:"the holder's lease is dead, its key is kept"`
	Release      *api.Release          `json:"release,omitempty" doc:"how the last epoch ended"`
	Run          *api.Run              `json:"run,omitempty" doc:"the failover or switchover under way"`
	Prepared     *Preparation          `json:"prepared,omitempty" doc:"somebody says that a change is coming: its names have a low TTL"`
	Mode         api.Mode              `json:"mode,omitempty" enum:"sync,alone" doc:"of a lease: what its last holder promised of its writes; absent if asynchronous"`
	Maintenance  *api.Maintenance      `json:"maintenance,omitempty" doc:"present while a lease cluster is in maintenance mode"`
	Failsafe     *lease.FailsafeStatus `json:"failsafe,omitempty" doc:"of a lease: whether its primary would survive the loss of all witnesses"`
	Policy       cluster.ClusterSpec   `json:"policy" doc:"as declared; empty fields have their defaults"`
}

// The roles of a member.
const (
	RolePrimary = "primary"
	RoleReplica = "replica"
	RoleAbsent  = "absent" // declared, but no key of it is there
)

// MemberView is a member as the API shows it.
type MemberView struct {
	Name     string       `json:"name"`
	Host     string       `json:"host,omitempty"`
	Role     string       `json:"role" enum:"primary,replica,absent"`
	State    string       `json:"state,omitempty" doc:"as Patroni says"`
	Lag      *int64       `json:"lag,omitempty" doc:"bytes of WAL that it is behind at least, by what the members report; nothing when unknown"`
	Position api.Position `json:"position,omitempty" doc:"of a member of a lease, as it said last; its lag is in the same unit"`
	Timeline int64        `json:"timeline,omitempty"`
	Version  string       `json:"version,omitempty" doc:"of Patroni"`
	Fenced   bool         `json:"fenced,omitempty" doc:"its host is proven or confirmed off"`
	Ready    bool         `json:"ready" doc:"it serves, or could take over"`
	Unfit    string       `json:"unfit,omitempty" doc:"why it could not take over"`

	Warnings    []string `json:"warnings,omitempty" doc:"of a member of a lease cluster: questionable settings and conditions that do not block a failover"`
	Maintenance bool     `json:"maintenance,omitempty" doc:"the member's agent has confirmed maintenance mode"`
}

func viewCluster(v witness.View, c *cluster.Cluster) ClusterView {
	s, h := v.State, v.Health(c.Name)
	out := ClusterView{
		Name: c.Name, Kind: c.Spec.Kind, Health: h, Text: h.Why, Epoch: c.Epoch,
		Holder: c.Holder, HolderHost: c.HolderHost, Last: c.Last, Zone: c.Spec.Zone, Members: members(s, c),
		PendingFence: apiconv.PendingFence(c.PendingFence), Release: apiconv.Release(c.Release), Run: apiconv.Run(c.Current()), Policy: *c.Spec,
	}
	if c.Holder != "" {
		out.HeldFor = seconds(s.Now.Sub(c.HolderSince))
	}
	if record, ok := c.Own.(*lease.Record); ok {
		out.Mode = record.Data.Mode
		out.Maintenance = apiconv.Maintenance(record.Maintenance)
		out.Failsafe = new(lease.FailsafeOf(c))
		for i := range out.Members {
			m := &out.Members[i]
			report := record.Copy(m.Name).Report
			m.Position = report.Position
			m.Maintenance = report.Maintenance
			m.Warnings = lease.Warnings(c, m.Name)
		}
	}
	out.Prepared = preparation(v, c)
	return out
}

// members returns all members by name: those that are declared and those that
// report.
func members(s *witness.State, c *cluster.Cluster) []MemberView {
	if !c.Traits().SinglePrimary {
		return votingMembers(s, c)
	}
	out := make([]MemberView, 0, len(c.Spec.Members))
	for _, spec := range c.Spec.Members {
		if c.MemberNamed(spec.Name) == nil {
			out = append(out, MemberView{
				Name: spec.Name, Host: spec.Host, Role: RoleAbsent, Fenced: s.Host(spec.Host).Fenced, Unfit: "does not report",
			})
		}
	}
	for i := range c.Members {
		m := &c.Members[i]
		mv := MemberView{
			Name: m.Name, Host: m.Host, Role: RoleReplica, State: m.State, Timeline: m.Timeline, Version: m.Version,
			Fenced: m.Host != "" && s.Host(m.Host).Fenced, Unfit: unfit(s, c, m),
		}
		if m.Name == c.Holder {
			mv.Role = RolePrimary
		}
		if c.Position > 0 && m.Position > 0 {
			lag := c.Behind(m, s.Now)
			if m.Name == c.Holder {
				lag = 0
			}
			mv.Lag = &lag
		}
		mv.Ready = mv.Unfit == ""
		out = append(out, mv)
	}
	slices.SortFunc(out, func(a, b MemberView) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// unfit says why a member could not serve or take over, or "".
func unfit(s *witness.State, c *cluster.Cluster, m *cluster.Member) string {
	if m.Name != c.Holder {
		return s.Unfit(c, m)
	}
	if c.PendingFence != nil {
		return "its lease is dead"
	}
	switch { // what keeps others from taking over does not matter for it
	case m.Host == "":
		return "not declared"
	case s.Host(m.Host).Fenced:
		return "its host is fenced"
	case !m.Healthy() && c.Traits().AgentSessions:
		return cmp.Or(s.Unfit(c, m), "state "+m.State)
	case !m.Healthy():
		return "state " + m.State
	}
	return ""
}

// votingMembers is members for a cluster that several of them hold together.
func votingMembers(s *witness.State, c *cluster.Cluster) []MemberView {
	out := make([]MemberView, 0, len(c.Spec.Members))
	for _, spec := range c.Spec.Members {
		link := c.Kind().Link(c, spec.Name)
		mv := MemberView{Name: spec.Name, Host: spec.Host, Role: RoleReplica, Fenced: s.Host(spec.Host).Fenced, State: link.State, Unfit: link.Unfit}
		if s.Serves(c, spec.Name) {
			mv.Role = RolePrimary
		} else if link.Alive == message.None {
			mv.Role = RoleAbsent
		}
		if mv.Fenced {
			mv.Unfit = "its host is fenced"
		}
		mv.Ready = mv.Unfit == ""
		out = append(out, mv)
	}
	slices.SortFunc(out, func(a, b MemberView) int { return strings.Compare(a.Name, b.Name) })
	return out
}
