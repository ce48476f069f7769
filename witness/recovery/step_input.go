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

// StepInput holds everything that a [Driver] or an agent needs to perform a running step.
type StepInput struct {
	IdempotencyKey string   `json:"key"` // IdempotencyKey is the result of [StepKey].
	Execution      uint64   `json:"execution"`
	Plan           string   `json:"plan"`
	Mode           string   `json:"mode"`
	Step           StepSpec `json:"step"`
	// Epoch is the cluster's epoch when the step started. It increases with every promotion.
	Epoch uint64 `json:"epoch"`
	// Remaining is the time until the step times out. Webhooks and agents receive it in seconds.
	Remaining time.Duration `json:"-"`
	// Primary is the current primary. For a corosync cluster, it is the result of the last change
	// of primary in this execution.
	Primary MemberLocation `json:"primary,omitzero"`
	// Target is the member to promote. It is set for a check, a switchover or a failover.
	Target  MemberLocation   `json:"target,omitzero"`
	Members []MemberLocation `json:"members,omitempty"`
	// PreviousPrimary is the member that the execution's last change of primary has replaced, or
	// "".
	PreviousPrimary string `json:"previous_primary,omitempty"`

	// IsPatroni reports that every healthy member has a REST API, whatever its role is.
	IsPatroni bool `json:"-"`
	// Poolers has the setting "address" of each PgBouncer endpoint of the cluster.
	Poolers []string `json:"-"`

	// Fault and Peers are set for a step of kind [StepNetwork]. Peers lists the hosts on the other
	// side of the fault.
	Fault *NetworkFault    `json:"-"`
	Peers []MemberLocation `json:"-"`
	// IsUndo reports that the step cleans up after an earlier step.
	IsUndo bool `json:"-"`

	// DryRun is set for a read-only check of an execution that has not been started. Execution is
	// then 0.
	DryRun *Execution `json:"-"`
}

// MemberLocation describes where a member runs and how to reach it.
type MemberLocation struct {
	Member  string `json:"member"`
	Host    string `json:"host"`
	Site    string `json:"site,omitempty"`
	Address string `json:"address"` // Address is the first address of the host.
	Port    uint16 `json:"port,omitempty"`
	Node    uint32 `json:"node,omitempty"` // Node is the nodeid in corosync.

	Addresses []string `json:"-"` // Addresses holds all addresses of the host.
	Fenced    bool     `json:"-"` // Fenced reports that the host is confirmed off.
}

// Driver performs the steps of one endpoint.
//
// RunStep must be idempotent. It may be called again with the same IdempotencyKey, even by another
// witness and while the first call is still running. It retries until it has a result or ctx is
// done, which happens shortly before the step times out. The Outcome must not contain secrets.
type Driver interface {
	RunStep(ctx context.Context, w StepInput) Outcome
}

// StepInput returns the input for the driver or the agent that performs a running step. elapsed is
// the current time on the log's Elapsed clock.
func (b *State) StepInput(execution *Execution, step *Step, elapsed entry.Time) StepInput {
	input := StepInput{
		IdempotencyKey: StepKey(b.clusters.ClusterID, execution.ID, step.ID),
		Execution:      execution.ID,
		Plan:           execution.Plan,
		Mode:           execution.Mode,
		Step:           step.StepSpec,
		Epoch:          step.Epoch,
		Remaining:      min(step.Started.Add(step.EffectiveTimeout()).Sub(elapsed), step.EffectiveTimeout()),
		IsUndo:         step.Undoes != "",
	}
	if step.Kind == StepNetwork {
		input.Fault = execution.Fault
		input.Peers = b.faultPeers(execution, step.Host)
	}
	if c := b.clusters.Cluster(step.Cluster); c != nil {
		input.Primary = b.LocateMember(c.Spec, b.knownPrimary(execution, c))
		input.Target = b.LocateMember(c.Spec, step.Target)
		for _, member := range c.Spec.Members {
			location := b.LocateMember(c.Spec, member.Name)
			// The poolers and proxies on a storage-fenced host keep running, so they must be drained.
			state := b.clusters.Host(member.Host)
			location.Fenced = state.Fenced && !state.IsStorageFenced()
			if location.Port == 0 {
				location.Port = announcedPort(c, member.Name)
			}
			input.Members = append(input.Members, location)
			if member.Name == input.Primary.Member {
				input.Primary = location
			}
		}
		input.IsPatroni = c.Traits().PatroniAPI
		for _, pooler := range b.config.RecoveryConfig().EndpointsOf(c.Name, DriverPgBouncer) {
			input.Poolers = append(input.Poolers, pooler.Settings["address"])
		}
		if former := execution.formerPrimary(c.Name); former != input.Primary.Member {
			input.PreviousPrimary = former
		}
	}
	return input
}

// formerPrimary returns the member that the execution's last finished change of a cluster's primary
// has replaced. Without such a change, it returns the primary at the start of the execution.
func (e *Execution) formerPrimary(name string) (former string) {
	if target := e.Target(name); target != nil {
		former = target.From
	}
	var last entry.Time
	for _, s := range e.Steps {
		if s.hasChangedPrimary() && s.Cluster == name && s.Ended >= last {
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

// AgentTasks returns the running steps of a cluster that are assigned to the agent on a host and
// have not timed out. The agent fetches them through the API to learn what it must run.
func (b *State) AgentTasks(name, host string, elapsed entry.Time) (out []StepInput) {
	for _, e := range b.OpenExecutions() {
		for _, s := range e.Steps {
			isForAgent := s.Cluster == name && s.Agent == host && host != ""
			if s.State == Running && isForAgent && elapsed < s.Started.Add(s.EffectiveTimeout()) {
				out = append(out, b.StepInput(e, s, elapsed))
			}
		}
	}
	return out
}
