package eligibility

// HealthCheckPaths are the health checks of Patroni's REST API, without their slash.
var HealthCheckPaths = []string{
	"primary", "read-write", "leader", "standby-leader", "replica", "read-only",
	"synchronous", "asynchronous", "quorum", "read-only-sync", "read-only-quorum", "health",
}

// PassesHealthCheck reports whether a member would answer a health check of Patroni's REST API with
// status 200. path is one of [HealthCheckPaths]. The rules are those of do_GET in patroni/api.py,
// which ignores the tags that prevent a promotion. This lets the witnesses answer role checks in
// place of Patroni.
func (c *Cluster) PassesHealthCheck(m *Member, path string) bool {
	// A member that was just promoted may still report the role "replica" for a moment.
	isLeader := m.Name == c.Leader && !c.LeaderDown
	isRunningReplica := m.Role == "replica" && m.Running() && !isLeader
	servesReads := isRunningReplica && !isTruthy(m.Tags["noloadbalance"])
	usesQuorum := c.Settings.Quorum && m.Version.isAtLeast(4, 0, 0)
	inSyncKey := c.syncKeyApplies(m) && c.Sync.contains(m.Name, false) && !c.Settings.Standby
	isSyncStandby := servesReads && inSyncKey && !usesQuorum
	isQuorumStandby := servesReads && inSyncKey && usesQuorum
	switch path {
	case "primary", "read-write":
		return isLeader && !c.Settings.Standby
	case "leader":
		return isLeader
	case "standby-leader":
		hasStandbyRole := m.Role == "replica" || m.Role == "standby_leader"
		return isLeader && c.Settings.Standby && hasStandbyRole
	case "replica":
		return servesReads
	case "read-only":
		return isLeader || servesReads
	case "synchronous":
		return isSyncStandby
	case "asynchronous":
		return servesReads && !inSyncKey
	case "quorum":
		return isQuorumStandby
	case "read-only-sync":
		return isLeader || isSyncStandby
	case "read-only-quorum":
		if !m.Version.isAtLeast(4, 0, 0) {
			// Older versions match "read-only" anywhere in the path.
			return isLeader || servesReads
		}
		return isLeader || isQuorumStandby
	case "health":
		return m.Running()
	}
	return false
}
