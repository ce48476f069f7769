package recovery

import (
	"context"
	"time"
)

// Work is a running step in the hands of a [Driver] or an agent.
type Work struct {
	Key       string        `json:"key"` // see [Key]
	Execution uint64        `json:"execution"`
	Plan      string        `json:"plan"`
	Mode      string        `json:"mode"`
	Step      StepSpec      `json:"step"`
	Epoch     uint64        `json:"epoch"`           // of the cluster when the step began
	Left      time.Duration `json:"left"`            // of its time limit
	Holder    Place         `json:"holder,omitzero"` // now; of a corosync cluster: after its last move in this execution
	Target    Place         `json:"target,omitzero"` // of a check, a switchover or a failover
	Members   []Place       `json:"members,omitempty"`
}

// Place is where a member is.
type Place struct {
	Member  string `json:"member"`
	Host    string `json:"host"`
	Site    string `json:"site,omitempty"`
	Address string `json:"address"` // the first of its host
	Port    uint16 `json:"port,omitempty"`
	Node    uint32 `json:"node,omitempty"` // corosync's nodeid
}

// Driver does the steps of one endpoint.
//
// Do may be called again with the same Key, also by another witness and while the first call still runs, and must then do no harm. It
// tries until it has an answer or ctx ends, which is a little before the step's time limit. An Outcome has no secret in it.
type Driver interface {
	Do(ctx context.Context, w Work) Outcome
}

// JobMove is the [Job] of an agent that moves Pacemaker's resources to its node. No command can have that name.
const JobMove = "pacemaker:move"

// Job returns what an agent has to have for a step: the command of a hook, else [JobMove].
func Job(s *StepSpec) string {
	if s.Kind == StepHook {
		return s.Command
	}
	return JobMove
}
