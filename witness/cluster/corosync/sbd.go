package corosync

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// SBD is the daemon that lets the watchdog reset a node that has lost quorum. Pacemaker's fence
// agent, fence_witness, reports the state of SBD on each node. With a fresh report, the witnesses
// can treat a lost node as fenced after a wait, without a power-off.
const (
	// SBDReportLifetime is how long an SBD report counts. It covers two missed monitor operations
	// at the documented interval of 30 s, and the time until the other nodes notice a failure.
	SBDReportLifetime = 2 * time.Minute
	// reportRefresh is the age at which an unchanged report is written to the Raft log again.
	reportRefresh = 20 * time.Second
	// sbdMargin covers the 4 s for which sbd keeps feeding the watchdog after the last healthy
	// message from Pacemaker, and the difference between the clocks.
	sbdMargin = 6 * time.Second
	// maxSBDTimeout bounds each reported timeout.
	maxSBDTimeout = time.Hour
)

// SBDStatus is the stored form of [api.SBDStatus].
type SBDStatus struct {
	Problem      string `json:"problem,omitempty"`
	WatchdogMS   uint32 `json:"watchdog_ms,omitempty"`
	SyncMS       uint32 `json:"sync_ms,omitempty"`
	MembershipMS uint32 `json:"membership_ms,omitempty"`
}

func milliseconds(ms uint32) time.Duration { return time.Duration(ms) * time.Millisecond }

// SelfFencingTime returns how long a node can keep running after it was cut off from the quorate
// partition. Corosync needs token plus consensus to notice that. It then waits for the quorum
// device for up to sync_timeout, and reports its old quorum meanwhile. Only then does sbd stop
// feeding the watchdog.
func (s SBDStatus) SelfFencingTime() time.Duration {
	return milliseconds(s.MembershipMS) + milliseconds(s.SyncMS) + sbdMargin + milliseconds(s.WatchdogMS)
}

// checkTimeouts describes why the reported timeouts are unsafe, or returns message.None if they are
// safe. The heartbeat interval of the node's qdevice is in milliseconds, or 0 if it is unknown.
//
// The two comparisons protect the surviving node during a failover. If the watchdog timeout is too
// short, SBD resets that node while corosync waits for the quorum device. If sync_timeout is too
// short, the node loses quorum before the quorum device has given up on the failed node.
func (s SBDStatus) checkTimeouts(heartbeat uint32) message.Message {
	watchdog, sync := milliseconds(s.WatchdogMS), milliseconds(s.SyncMS)
	longest := max(watchdog, sync, milliseconds(s.MembershipMS))
	switch {
	case min(s.WatchdogMS, s.SyncMS, s.MembershipMS) == 0 || longest > maxSBDTimeout:
		return message.New("corosync.sbd-timeout-invalid", "limit_seconds", maxSBDTimeout)
	case watchdog < sync+5*time.Second:
		return message.New("corosync.sbd-watchdog-short",
			"watchdog_seconds", watchdog, "sync_seconds", sync)
	case sync < PeerTimeout(heartbeat):
		return message.New("corosync.sbd-sync-short",
			"sync_seconds", sync, "required_seconds", PeerTimeout(heartbeat).Round(100*time.Millisecond))
	}
	return message.None
}

// SBDRecord is the latest SBD report of a node. It is immutable. It is dropped when the node
// leaves or rejoins the cluster, because sbd only starts and stops together with corosync.
type SBDRecord struct {
	// Problem says why the node does not fence itself: the reported problem, or an unsafe timeout.
	Problem message.Message `json:"problem,omitzero"`

	Status SBDStatus  `json:"status"`
	At     entry.Time `json:"at,omitempty"`
	// Leaderless is the value of Registry.Leaderless at the time At.
	Leaderless time.Duration `json:"leaderless,omitempty"`
}

// ageAt returns the age of the report at a cluster time. The age includes all time without a Raft
// leader, during which the cluster clock stands still.
func (r *SBDRecord) ageAt(s *cluster.Registry, at entry.Time) time.Duration {
	return at.Sub(r.At) + s.Leaderless - r.Leaderless
}

// SBDReport is the command that records what fence_witness found on a host.
type SBDReport struct {
	Host   string    `json:"host"`
	Status SBDStatus `json:"status"`
}

// CommandName returns the name of the command in the Raft log.
func (SBDReport) CommandName() string { return "sbd-report" }

// NodeOn returns the corosync cluster of a host and the state of its node. The cluster is nil if
// the host is in no corosync cluster. The node is nil if its qdevice has never connected.
func NodeOn(s *cluster.Registry, hostName string) (*cluster.Cluster, *QuorumNode) {
	name, member, _ := s.MemberOn(hostName)
	c := s.Cluster(name)
	if c == nil || QuorumOf(c) == nil {
		return nil, nil
	}
	return c, QuorumOf(c).Node(c.Spec.Member(member).NodeID)
}

// assessStatus returns the reported status and the reason why the node cannot fence itself. That
// reason is the reported problem, or else an unsafe timeout, or else message.None.
func (r SBDReport) assessStatus(n *QuorumNode) (SBDStatus, message.Message) {
	status := r.Status
	status.Problem = textutil.Truncate(status.Problem, 300)
	var heartbeat uint32
	if n.Session != nil {
		heartbeat = n.Session.Heartbeat
	}
	if problem := message.Text(status.Problem); problem != message.None {
		return status, problem
	}
	return status, status.checkTimeouts(heartbeat)
}

// NeedsLogEntry reports whether the report is worth an entry in the Raft log at the cluster time
// now. A report of a problem never expires, so it is not repeated.
func (r SBDReport) NeedsLogEntry(s *cluster.Registry, now entry.Time) bool {
	_, n := NodeOn(s, r.Host)
	if n == nil {
		return false
	}
	status, problem := r.assessStatus(n)
	if n.SBD == nil || n.SBD.Status != status || n.SBD.Problem != problem {
		return true
	}
	return n.SBD.Problem == message.None && n.SBD.ageAt(s, now) >= reportRefresh
}

// applySBDReport stores a node's SBD report, and emits an event if SBD became armed or disarmed.
func applySBDReport(tx cluster.Tx, cmd SBDReport) {
	c, node := NodeOn(tx.State, cmd.Host)
	if node == nil {
		tx.Err = entry.Errorf(entry.CodeNotFound,
			"host %q is not a corosync node that uses the quorum device. Check that the host name is correct and "+
				"that corosync-qdevice runs there", cmd.Host)
		return
	}
	c = copyCluster(tx, c.Name)
	node = QuorumOf(c).Node(node.ID)
	status, problem := cmd.assessStatus(node)
	name := NodeName(c.Spec, node.ID)
	wasArmed := node.hasArmedSBD()
	node.SBD = &SBDRecord{Status: status, Problem: problem, At: tx.State.Now, Leaderless: tx.State.Leaderless}
	node.SelfFencedIndex = 0 // A node that reports is running Pacemaker resources again.
	event := entry.Event{Cluster: c.Name, Host: cmd.Host, Epoch: c.Epoch}
	switch armed := node.hasArmedSBD(); {
	case armed && !wasArmed:
		event.Kind = "sbd-armed"
		event.Message = message.New("corosync.sbd-armed",
			"node", name, "watchdog_seconds", milliseconds(status.WatchdogMS))
		tx.Emit(event)
	case wasArmed && !armed:
		event.Kind = "sbd-disarmed"
		event.Severity = entry.SeverityWarn
		event.Message = message.New("corosync.sbd-disarmed", "node", name, "problem", problem)
		tx.Emit(event)
	}
	if (Kind{}).Evidence(tx.State, c)[0].Available {
		c.ExpectEvidence(host.EvidenceSelfFenced)
	}
	tx.Put(c, false)
}

// hasArmedSBD reports whether the node's last SBD report shows no problem. It ignores the age of
// the report.
func (n *QuorumNode) hasArmedSBD() bool { return n.SBD != nil && n.SBD.Problem == message.None }

// checkSBDArmed returns an error unless the node was known to fence itself at the given cluster
// time.
func checkSBDArmed(state *cluster.Registry, c *cluster.Cluster, id uint32, at entry.Time) error {
	node, name := QuorumOf(c).Node(id), NodeName(c.Spec, id)
	guest := slices.IndexFunc(c.Spec.Members, func(m cluster.MemberSpec) bool {
		return m.NodeID == id && state.IgnoresWatchdog(c, m.Host)
	})
	switch {
	case !c.Spec.AcceptsEvidence(host.EvidenceSelfFenced):
		return fmt.Errorf("cluster %s is not configured to count a reset by SBD as fencing. "+
			"To change that, add `%s` to `accepted_evidence`",
			c.Name, host.EvidenceSelfFenced)
	case guest >= 0:
		return errors.New(cluster.DescribeIgnoredWatchdog(c.Spec.Members[guest].Host))
	case node != nil && node.isSelfFenced():
		return fmt.Errorf("%s has not rejoined since SBD reset it", name)
	case node == nil || node.SBD == nil:
		return fmt.Errorf("fence_witness has not reported the state of SBD on %s. "+
			"That node might keep running after it loses quorum", name)
	case node.SBD.Problem != message.None:
		return fmt.Errorf("self-fencing (SBD) does not work on %s. Reason: %s", name, node.SBD.Problem)
	case node.SBD.ageAt(state, at) > SBDReportLifetime:
		return fmt.Errorf("the last SBD status from %s is older than %s. Check that Pacemaker runs the monitor "+
			"operation of fence_witness on that node, and that the node is not in maintenance mode",
			name, textutil.FormatAge(SBDReportLifetime))
	case ackWithoutExpiry(c.Spec, QuorumOf(c).Algorithm):
		return fmt.Errorf("SBD would not reset %s in a network partition, because the node would not lose quorum. "+
			"With the algorithm `%s`, a disconnected node keeps the quorum device's vote",
			name, QuorumOf(c).Algorithm)
	}
	return nil
}

// NodeSelfFencing reports whether SBD is armed on a node at the cluster time now, and how long the
// reset takes. A node that is already outside the partition with the vote is assessed for the
// moment at which it dropped out. The API and the cluster's health show the result, and forecasts
// use it to decide whether a failover waits for the reset.
func NodeSelfFencing(s *cluster.Registry, c *cluster.Cluster, id uint32, now entry.Time) api.SelfFencing {
	if ring, absent := QuorumOf(c).ringWithout(id); absent {
		now = ring.At
	}
	if err := checkSBDArmed(s, c, id, now); err != nil {
		return api.SelfFencing{Reason: err.Error()}
	}
	wait := QuorumOf(c).Node(id).SBD.Status.SelfFencingTime()
	return api.SelfFencing{
		Armed:   true,
		Seconds: wait.Seconds(),
		Reason: fmt.Sprintf("SBD would reset %s within %s if the node lost the quorum device's vote",
			NodeName(c.Spec, id),
			textutil.FormatAge(wait)),
	}
}

// Evidence reports whether every node of the partition with the vote is known to fence itself. The
// result always has one element. [NodeSelfFencing] reports how long self-fencing takes.
func (Kind) Evidence(state *cluster.Registry, c *cluster.Cluster) []cluster.EvidenceStatus {
	quorum := QuorumOf(c)
	status := cluster.EvidenceStatus{
		Kind:      host.EvidenceSelfFenced,
		Available: len(quorum.Partition) > 0,
		Reason:    "SBD is armed on " + c.Primary,
	}
	if !status.Available {
		status.Reason = "the witnesses cannot rely on SBD while no partition has the quorum device's vote"
	}
	for _, id := range quorum.Partition {
		err := checkSBDArmed(state, c, id, state.Now)
		if err == nil {
			continue
		}
		// A node that has just rejoined has no report yet, which is not worth an alert.
		hasReport := quorum.Node(id) != nil && quorum.Node(id).SBD != nil
		if status.Available || hasReport {
			status.Reason = err.Error()
		}
		status.Available = false
		status.Lost = status.Lost || hasReport && c.ExpectsEvidence(host.EvidenceSelfFenced)
		status.NextSteps = []api.Remedy{
			{Text: "run diskless SBD and fence_witness on every node, as described in docs/guides/pacemaker.md"},
		}
	}
	return []cluster.EvidenceStatus{status}
}

// HasExpiredSBDReport reports whether an SBD report has expired between the last entry of the Raft
// log and the cluster time now. The state shows that only after another entry has advanced its
// clock.
func HasExpiredSBDReport(s *cluster.Registry, c *cluster.Cluster, now entry.Time) bool {
	return slices.ContainsFunc(QuorumOf(c).Nodes, func(n QuorumNode) bool {
		return n.hasArmedSBD() && n.SBD.ageAt(s, s.Now) <= SBDReportLifetime && n.SBD.ageAt(s, now) > SBDReportLifetime
	})
}
