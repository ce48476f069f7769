package lease

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// In maintenance mode the primary does not move unless an operator requests a switchover. The lease
// still expires and the primary still fences itself, so split-brain protection does not change. A
// primary that is restarted releases the lease and acquires it again, under the usual data checks.

// RuleMaintenance refuses a promotion in maintenance mode.
const RuleMaintenance = "lease.maintenance"

// Maintenance records which operator put a cluster into maintenance mode, and why.
type Maintenance struct {
	By     string `json:"by"`
	Reason string `json:"reason"`
}

// SetMaintenance starts or ends maintenance mode. Repeating it changes nothing.
type SetMaintenance struct {
	Cluster string `json:"cluster"`
	Enabled bool   `json:"enabled,omitempty"`
	By      string `json:"by"`
	Reason  string `json:"reason"`
}

var _ entry.Attributable = SetMaintenance{}

// CommandName identifies the command in the Raft log.
func (SetMaintenance) CommandName() string { return "lease-maintenance" }

// Requester returns the author and a description, for the audit log.
func (m SetMaintenance) Requester() (by string, what message.Message) {
	if m.Enabled {
		return m.By, message.New("command.pause", "cluster", m.Cluster)
	}
	return m.By, message.New("command.resume", "cluster", m.Cluster)
}

// validateFor returns an error unless c is an existing lease cluster and the command has an author
// and a reason.
func (m SetMaintenance) validateFor(c *cluster.Cluster) *entry.Error {
	switch {
	case c == nil:
		return entry.Errorf(entry.CodeNotFound, "cluster %q does not exist", m.Cluster)
	case c.Spec.Kind != Name:
		return entry.Errorf(entry.CodeInvalid, "this command works only for clusters with `kind: lease`, "+
			"and %s is not a lease cluster. Use `patronictl pause` for Patroni, "+
			"or the maintenance-mode property for Pacemaker", c.Name)
	case strings.TrimSpace(m.By) == "" || strings.TrimSpace(m.Reason) == "":
		return entry.Errorf(entry.CodeInvalid, "the audit log requires a reason (--reason) and your name (--by)")
	}
	return nil
}

// setMaintenance applies a [SetMaintenance] command, and emits an event if the mode changes. An
// invalid command is refused in tx.Err.
func setMaintenance(tx cluster.Tx, cmd SetMaintenance) {
	old := tx.State.Cluster(cmd.Cluster)
	if tx.Err = cmd.validateFor(old); tx.Err != nil {
		return
	}
	tx.ID = tx.Entry.Index
	if old.Settings.Pause == cmd.Enabled {
		return
	}
	c := tx.CopyCluster(cmd.Cluster)
	state := editState(c)
	by, reason := textutil.TruncateName(cmd.By), textutil.TruncateName(cmd.Reason)
	event := entry.Event{Kind: "maintenance", Severity: entry.SeverityWarn, Cluster: c.Name, Epoch: c.Epoch}
	c.Settings.Pause = cmd.Enabled
	if cmd.Enabled {
		state.Maintenance = &Maintenance{By: by, Reason: reason}
		event.Message = message.New("lease.paused", "by", by, "cluster", c.Name, "reason", reason)
	} else {
		state.Maintenance = nil
		// A value of 0 would mean that there was no resume.
		state.ResumedAt = max(tx.State.Now, 1)
		event.Severity = entry.SeverityInfo
		event.Message = message.New("lease.resumed", "by", by, "cluster", c.Name, "reason", reason)
	}
	tx.Emit(event)
	tx.Put(c, true)
}

// keepsPrimary reports whether maintenance mode reserves the lease for the last primary. If that
// member is connected, the reservation continues for up to one TTL after a resume, until its agent
// has confirmed that the service runs as the primary.
func keepsPrimary(c *cluster.Cluster, now entry.Time) bool {
	r := StateOf(c)
	justResumed := r.ResumedAt != 0 && now < r.ResumedAt.Add(TTL(c.Spec))
	return c.Settings.Pause || justResumed && r.Replica(r.Latest.Member).Session != 0
}

// checkMaintenance returns an error if maintenance mode reserves the lease for another member. The
// last primary and the target of a switchover may always acquire the lease.
func checkMaintenance(s *cluster.Registry, c *cluster.Cluster, member string, now entry.Time) error {
	last := StateOf(c).Latest.Member
	if last == "" || last == member {
		return nil
	}
	if target, _ := switchoverTarget(s, c); !keepsPrimary(c, now) || target == c.Spec.Member(member).Host {
		return nil
	}
	return fmt.Errorf("in maintenance mode, only the last primary %s may become the primary", last)
}

// describeMaintenance returns the status text for a cluster, which must be in maintenance mode.
func describeMaintenance(c *cluster.Cluster) string {
	m := StateOf(c).Maintenance
	return fmt.Sprintf("%s is in maintenance mode and does not fail over (paused by %s, reason: %s)",
		c.Name, m.By, m.Reason)
}

// resumeCommand returns the command line with which an operator ends maintenance mode.
func resumeCommand(c *cluster.Cluster) string {
	return "witnessctl cluster resume " + c.Name + " --reason 'maintenance is finished'"
}
