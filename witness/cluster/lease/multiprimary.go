package lease

import (
	"errors"
	"fmt"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// In a multi-primary pair, the deciding vote in tiebreak.go protects the data. The lease only
// selects the member to which DNS and virtual IPs point. This file has the rules for that lease.

// IsMultiPrimary reports whether c is a lease cluster in which all members that have reported use a
// multi-primary driver.
func IsMultiPrimary(c *cluster.Cluster) (isMultiPrimary bool) {
	state, isLease := c.KindState.(*State)
	if !isLease {
		return false
	}
	for i := range state.Replicas {
		m := &state.Replicas[i]
		if m.Report.Component.State != "" {
			isMultiPrimary = true
		} else if m.Session != 0 || m.EndedSession != 0 {
			return false
		}
	}
	return isMultiPrimary
}

// isCoPrimary reports whether a member of a multi-primary pair is known to accept writes in the
// cluster's primary component. After a manual bootstrap, it may accept writes in another one.
func isCoPrimary(c *cluster.Cluster, replica *Replica) bool {
	vote, own := &StateOf(c).Tiebreak, replica.liveComponent()
	if own.State == api.ComponentAlone {
		peer := peerOf(c, replica.Member)
		isSplit := vote.Owner == peer.Member && peer.liveComponent().State == api.ComponentAlone
		return vote.isCurrent(own) && !isSplit
	}
	return own.State == api.ComponentPaired && vote.isCurrent(own)
}

// awaitsBootstrap reports whether a member could serve only after a bootstrap.
func awaitsBootstrap(c *cluster.Cluster, replica *Replica) bool {
	own := replica.Report.Component
	isInactive := own.State == api.ComponentInactive && own.Claim != ""
	return isInactive && !peerOf(c, replica.Member).liveComponent().State.IsPrimary()
}

// checkInPrimaryComponent replaces the promotion rules that compare data. While the lease has a
// holder, the member must also be able to continue without that holder.
func checkInPrimaryComponent(c *cluster.Cluster, member string) error {
	replica, peer := StateOf(c).Replica(member), peerOf(c, member)
	state := replica.Report.Component.State
	switch {
	case state == api.ComponentInactive:
		if err := checkBootstrap(c, replica); err != nil {
			return err
		}
		return errors.New("its agent has not bootstrapped the Galera cluster yet. This member has the newest data, " +
			"so its agent is expected to do that automatically")
	case !state.IsPrimary():
		return errors.New("it is not in Galera's primary component")
	case state == api.ComponentAlone && peer.liveComponent().State == api.ComponentAlone:
		return fmt.Errorf("this member and %s report separate Galera primary components (split-brain)", peer.Member)
	case state == api.ComponentAlone && !isCoPrimary(c, replica):
		return errors.New("it lacks the cluster's newest data. It may have been bootstrapped manually as a separate " +
			"Galera cluster. Stop its database server")
	case state == api.ComponentAlone, c.Primary == "" && isCoPrimary(c, replica):
		return nil
	}
	return checkMayContinueAlone(c, replica)
}

// CheckSurvivesPeer returns an error if a member of a multi-primary pair would stop after a failure
// of the other member, because it would not get the deciding vote. It returns nil for other clusters.
func CheckSurvivesPeer(c *cluster.Cluster, member string) error {
	replica := StateOf(c).Replica(member)
	if !IsMultiPrimary(c) || replica.Report.Component.State == api.ComponentAlone {
		return nil
	}
	if err := checkMayContinueAlone(c, replica); err != nil {
		return fmt.Errorf("%s would stop if the other member failed. The witnesses would not let it run alone, "+
			"because %w", member, err)
	}
	return nil
}

// multiPrimaryEvidence returns the only evidence that applies to a multi-primary pair. Self-fencing
// is no evidence, because the agent never stops such a server when its lease ends.
func multiPrimaryEvidence(c *cluster.Cluster) []cluster.EvidenceStatus {
	vote, peer := &StateOf(c).Tiebreak, peerOf(c, c.Primary)
	needsPeer := vote.Verified && vote.Owner != c.Primary
	status := cluster.EvidenceStatus{
		Kind:      host.EvidenceSyncReplication,
		Enabled:   true,
		Available: needsPeer || peer.liveComponent().State == api.ComponentAlone,
		Reason:    fmt.Sprintf("%s cannot commit without %s", c.Primary, peer.Member),
	}
	if !status.Available {
		status.Reason = c.Primary + " may still be accepting writes without the other Galera node, " + peer.Member
	}
	return []cluster.EvidenceStatus{status}
}

// addUnknownPositionSteps tells an operator to examine each of the members of a multi-primary pair
// that has no position. It returns the other members, because only their data can be compared.
func addUnknownPositionSteps(builder *cluster.RemediationBuilder, members []string) (known []string) {
	c := builder.Cluster
	for _, member := range members {
		if !IsMultiPrimary(c) || StateOf(c).Replica(member).Report.Component.History != "" {
			known = append(known, member)
			continue
		}
		builder.AddStep("the replication position of "+member+" is unknown, so it may have the newest data. "+
			"Check whether its crash recovery has failed:",
			c.Spec.Member(member).Host, "journalctl -u witness-agent -e")
	}
	return known
}

// addBootstrapStep tells an operator to confirm that a disconnected member is off, which a forced
// bootstrap of the given member requires.
func addBootstrapStep(builder *cluster.RemediationBuilder, member string) {
	c := builder.Cluster
	peer := peerOf(c, member)
	spec := c.Spec.Member(peer.Member)
	if !IsMultiPrimary(c) || spec == nil || peer.Session != 0 {
		return
	}
	if c.PendingFence == nil && !isPoweredOff(builder.State, c, spec.Host) {
		addConfirmLostStep(builder, spec.Host)
	}
}

// addConfirmLostStep tells an operator how to give up a host of a multi-primary pair.
func addConfirmLostStep(builder *cluster.RemediationBuilder, hostName string) {
	builder.AddStep("if "+hostName+" cannot be recovered, verify that it is off. "+
		"A wrong confirmation can cause split-brain. When you are sure, run:", "",
		"witnessctl fence confirm-off "+hostName+" --reason 'verified that it is off'")
}
