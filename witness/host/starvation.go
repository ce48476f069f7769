package host

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/health"
)

// Starvation describes the witnesses that have recently spent much of their time waiting for the CPU.
type Starvation struct {
	// Witnesses lists the starved voters among [Presence.Alive].
	Witnesses []string
	// Leader names the Raft leader if it is starved, which delays every lease renewal. Shortly after
	// an election, it also names a starved previous leader. Otherwise it is "".
	Leader string
}

// StarvationStep is what an operator should do about starved witnesses.
var StarvationStep = api.Remedy{
	Text: "check the affected witnesses for a connection flood, a low CPU limit, or other busy programs",
}

// Any reports whether at least one witness is starved.
func (s Starvation) Any() bool { return s.Leader != "" || len(s.Witnesses) > 0 }

// Equal reports whether s and other name the same witnesses.
func (s Starvation) Equal(other Starvation) bool {
	return s.Leader == other.Leader && slices.Equal(s.Witnesses, other.Witnesses)
}

// Describe returns the impact of the starvation and the names of the witnesses, without final
// punctuation. It must be called only if [Starvation.Any] is true.
func (s Starvation) Describe() string {
	names := slices.Clone(s.Witnesses)
	if s.Leader != "" && !slices.Contains(names, s.Leader) {
		names = append(names, s.Leader)
	}
	slices.Sort(names)
	last := len(names) - 1
	subject := "witness " + names[last] + " was"
	if last > 0 {
		subject = "witnesses " + strings.Join(names[:last], ", ") + " and " + names[last] + " were"
	}
	return "a failover may be delayed, because " + subject + " recently short of CPU time"
}

// AdjustHealth returns h, but changes the status protected to partial while a witness is starved.
// The starvation of one witness is enough, because it can block a power-off as soon as another
// witness fails. See [CheckNotRejected].
//
// The adjustment does not read the cluster's state. A cache can therefore keep the health without
// starvation, and an overloaded witness does not have to evaluate every cluster again.
func (s Starvation) AdjustHealth(h health.Health) health.Health {
	if !s.Any() || h.Status != health.Protected {
		return h
	}
	adjusted := health.New(h.Cluster, health.CauseWitnessCPUStarved, "", "%s", s.Describe())
	if h.Cluster == "" {
		adjusted.Reason += ". " + h.Reason // The health of the witnesses keeps the state of the quorum.
	}
	adjusted.NextSteps = []api.Remedy{StarvationStep}
	adjusted.Scenarios = h.Scenarios
	return adjusted
}
