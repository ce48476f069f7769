package ctdb

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/agent/selffence"
)

const (
	// electionTimeout is how long CTDB may take to lead after a promotion. An election may wait
	// until CTDB has declared the old leader dead, which takes up to 30 seconds by default.
	electionTimeout = 40 * time.Second
	// leaderTimeout is how long a leader may omit its announcements.
	leaderTimeout = 12 * time.Second
)

const unhealthyText = "this node serves no clients, because CTDB reports it as unhealthy or disabled. " +
	"Run `ctdb nodestatus` and `ctdb event status legacy monitor`"

// Status reports the node as the primary if its ctdbd may take the cluster lock or may be leading.
func (g *gateway) Status(ctx context.Context) (driver.Status, error) {
	var promoted process
	var leader leaderRecord
	if err := errors.Join(g.dir.readFile(filePromoted, &promoted), g.dir.readFile(fileLeader, &leader)); err != nil {
		return driver.Status{}, err
	}
	isPrimary := !promoted.hasExited() || !leader.Daemon.hasExited() && !leader.Recovery.hasExited()
	state, err := queryDaemon(ctx, g.Socket)
	if isNotRunning(err) && !isPrimary {
		// In maintenance mode, the agent releases the lease of a stopped service without a demotion.
		g.updateActivity(func(a *activity) { a.issuer = nil })
		return driver.Status{Role: driver.RoleStopped}, nil
	} else if err != nil {
		return driver.Status{}, err
	}
	g.updateActivity(func(a *activity) { a.lostPeers = state.disconnected })
	node := nodeState{state, g.readActivity(), CheckSettings(g.ConfigDir), isPrimary}
	return node.buildStatus(selffence.Now()), nil
}

// nodeState is everything that determines the status of a node whose ctdbd responds.
type nodeState struct {
	daemonState
	activity
	findings  Findings
	isPrimary bool
}

func (n nodeState) buildStatus(now time.Duration) driver.Status {
	status := driver.Status{
		Role:           driver.RoleReplica,
		Instance:       fmt.Sprint(n.pid),
		StartsReadOnly: len(n.findings.Errors) == 0,
		Warnings:       slices.Concat(n.listWarnings(now), n.addressProblems, n.findings.Warnings),
	}
	if err := n.checkEligible(now); err != nil {
		status.IneligibleReason = err.Error()
	}
	if n.isPrimary {
		status.Role = driver.RolePrimary
		for member, at := range n.peers {
			if now > max(at, n.promotedAt)+maxSilence {
				status.Unreachable = append(status.Unreachable, member)
			}
		}
		slices.Sort(status.Unreachable)
		status.WritesBlocked = n.describeOutage(now)
	}
	return status
}

// describeOutage returns why some or all clients cannot write, or "". Only the primary can tell.
func (n nodeState) describeOutage(now time.Duration) string {
	if n.inRecovery || n.ledAt < n.promotedAt {
		return "CTDB is electing its leader or recovering its databases. " +
			"If this lasts for more than a minute, read CTDB's log"
	}
	if ends := n.listBrokenLinkEnds(now); len(ends) > 0 {
		return "the CTDB nodes " + strings.Join(ends, " and ") +
			" cannot reach each other, so clients may hang. Repair the network, or run `ctdb stop` on one of them"
	}
	var unserved []string
	for _, ip := range n.publicAddresses {
		if at, wasServed := n.servedAt[ip]; !wasServed || now > at+maxSilence {
			unserved = append(unserved, ip.String())
		}
	}
	if len(unserved) == 0 {
		return ""
	}
	slices.Sort(unserved)
	return "no node serves these public addresses: " +
		strings.Join(unserved, ", ") + ". Run `ctdb status` and `ctdb ip all`"
}

// listBrokenLinkEnds returns the nodes that have lost each other, but not the leader. CTDB 4.17 keeps
// them in the cluster, although they cannot fetch database records from each other.
func (n nodeState) listBrokenLinkEnds(now time.Duration) (ends []string) {
	active := slices.Collect(maps.Values(n.active))
	for l, at := range n.brokenAt {
		if from := n.active[l.from]; from != "" && slices.Contains(active, l.to) && now <= at+maxSilence {
			ends = append(ends, from, l.to)
		}
	}
	slices.Sort(ends)
	return slices.Compact(ends)
}

// checkEligible returns an error if the node cannot be the leader. A node that is disconnected from
// the leader stays eligible, because every node is in that state after the leader has failed.
func (n nodeState) checkEligible(now time.Duration) error {
	announcementDue := n.ledAt + leaderTimeout
	if n.ledAt < n.promotedAt {
		announcementDue = n.promotedAt + electionTimeout
	}
	// Without a leader, an unhealthy node must be able to lead, because no node becomes healthy
	// before the first recovery.
	followsLeader := !n.isPrimary && !n.inRecovery && now <= n.repliedAt+maxSilence
	switch {
	case len(n.findings.Errors) > 0:
		return errors.New(n.findings.Errors[0])
	case !isOwnLockHelper(n.clusterLock):
		return errors.New("the running ctdbd does not use `witness-agent ctdb-lock` as its cluster lock. To load the " +
			"current ctdb.conf, first stop CTDB on all nodes. Then start it again")
	case n.heartbeatFailed:
		return fmt.Errorf("the agent cannot write to %s. Check that /run has free space", DefaultRunDir)
	case !n.canLead:
		return errors.New("the node has `leader capability = false` in ctdb.conf")
	case n.flags&flagStopped != 0:
		return errors.New("the node was stopped with `ctdb stop`. To undo that, run `ctdb continue`")
	case n.flags&flagBanned != 0:
		return errors.New("the node is banned by CTDB. Find the cause in CTDB's log, and then run `ctdb unban`")
	case followsLeader && n.flags&(flagUnhealthy|flagDisabled) != 0:
		return errors.New(unhealthyText)
	case n.isPrimary && now > announcementDue:
		return errors.New("this node holds the lease, but does not act as the CTDB leader. CTDB's recovery daemon " +
			"may be hung. Read CTDB's log")
	}
	return nil
}

func (n nodeState) listWarnings(now time.Duration) (warnings []string) {
	if len(n.disconnected) > 0 {
		warnings = append(warnings, "CTDB has no connection to "+strings.Join(n.disconnected, ", ")+
			". Check the private network, and ctdbd on each disconnected node")
	}
	if now > n.repliedAt+maxSilence {
		warnings = append(warnings, "this node cannot reach the agent on the CTDB leader. Without that agent's "+
			"approval, this node cannot serve public addresses. Run `ctdb nodestatus all`")
	}
	if n.isPrimary && n.flags&(flagUnhealthy|flagDisabled) != 0 {
		warnings = append(warnings, unhealthyText)
	}
	return warnings
}
