package recovery

import (
	"cmp"
	"context"
	"net/url"
	"strconv"
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// StepInput is a running step in the hands of a [Driver] or an agent.
type StepInput struct {
	IdempotencyKey string           `json:"key"` // see [Key]
	Execution      uint64           `json:"execution"`
	Plan           string           `json:"plan"`
	Mode           string           `json:"mode"`
	Step           StepSpec         `json:"step"`
	Epoch          uint64           `json:"epoch"`            // of the cluster when the step began
	Remaining      time.Duration    `json:"-"`                // The remaining time of the step. Webhooks and agents receive it in seconds.
	Primary        MemberLocation   `json:"primary,omitzero"` // now; of a corosync cluster: after its last move in this execution
	Target         MemberLocation   `json:"target,omitzero"`  // of a check, a switchover or a failover
	Members        []MemberLocation `json:"members,omitempty"`
	// PreviousPrimary is the member that was the primary before the last move of this execution, or "".
	PreviousPrimary string `json:"previous_primary,omitempty"`

	// IsPatroni reports that every healthy member has a REST API, whatever its role is.
	IsPatroni bool `json:"-"`
	// Poolers has the setting "address" of each PgBouncer endpoint of the cluster.
	Poolers []string `json:"-"`

	DryRun *Execution `json:"-"` // of a check that only looks: the execution that nobody has started; Execution is 0
}

// MemberLocation is where a member is.
type MemberLocation struct {
	Member  string `json:"member"`
	Host    string `json:"host"`
	Site    string `json:"site,omitempty"`
	Address string `json:"address"` // the first of its host
	Port    uint16 `json:"port,omitempty"`
	Node    uint32 `json:"node,omitempty"` // corosync's nodeid

	Addresses []string `json:"-"` // All addresses of its host.
	Fenced    bool     `json:"-"` // Its host is confirmed off.
}

// Driver does the steps of one endpoint.
//
// Do may be called again with the same Key, also by another witness and while the first call still runs, and must then do no harm. It
// tries until it has an answer or ctx ends, which is a little before the step's time limit. An Outcome has no secret in it.
type Driver interface {
	RunStep(ctx context.Context, w StepInput) Outcome
}

// StepInput returns a running step as its driver or agent needs it.
func (b *State) StepInput(e *Execution, s *Step, elapsed entry.Time) StepInput {
	w := StepInput{
		IdempotencyKey: StepKey(b.clusters.ClusterID, e.ID, s.ID), Execution: e.ID, Plan: e.Plan, Mode: e.Mode, Step: s.StepSpec, Epoch: s.Epoch,
		Remaining: min(s.Started.Add(s.EffectiveTimeout()).Sub(elapsed), s.EffectiveTimeout()),
	}
	if c := b.clusters.Cluster(s.Cluster); c != nil {
		w.Primary, w.Target = b.LocateMember(c.Spec, b.holder(e, c)), b.LocateMember(c.Spec, s.Target)
		for _, m := range c.Spec.Members {
			place := b.LocateMember(c.Spec, m.Name)
			place.Fenced = b.clusters.Host(m.Host).Fenced
			place.Port = cmp.Or(place.Port, announcedPort(c, m.Name))
			w.Members = append(w.Members, place)
			if m.Name == w.Primary.Member {
				w.Primary = place
			}
		}
		w.IsPatroni = c.Traits().PatroniAPI
		for _, pooler := range b.config.RecoveryConfig().EndpointsOf(c.Name, DriverPgBouncer) {
			w.Poolers = append(w.Poolers, pooler.Settings["address"])
		}
		if former := e.formerPrimary(c.Name); former != w.Primary.Member {
			w.PreviousPrimary = former
		}
	}
	return w
}

// formerPrimary returns the member that the last finished move of a cluster has replaced. Without
// such a move, it returns the primary at the start of the execution.
func (e *Execution) formerPrimary(name string) (former string) {
	if aim := e.Target(name); aim != nil {
		former = aim.From
	}
	var last entry.Time
	for _, s := range e.Steps {
		if s.hasMoved() && s.Cluster == name && s.Ended >= last {
			former = cmp.Or(s.Outcome.From, s.From, former)
			last = s.Ended
		}
	}
	return former
}

// announcedPort returns the port in the connection URL that a Patroni member has published, or 0.
func announcedPort(c *cluster.Cluster, member string) uint16 {
	m := c.MemberNamed(member)
	if m == nil {
		return 0
	}
	u, err := url.Parse(m.ConnURL)
	if err != nil {
		return 0
	}
	port, _ := strconv.ParseUint(u.Port(), 10, 16) // A URL without a port gives 0.
	return uint16(port)
}

// AgentTasks returns the running steps of a cluster that are for the agent on a host, and still have time.
func (b *State) AgentTasks(name, host string, elapsed entry.Time) (out []StepInput) {
	for _, e := range b.OpenExecutions() {
		for _, s := range e.Steps {
			if s.State == Running && s.Cluster == name && s.Agent == host && host != "" && elapsed < s.Started.Add(s.EffectiveTimeout()) {
				out = append(out, b.StepInput(e, s, elapsed))
			}
		}
	}
	return out
}
