package eligibility

// HealthCheckPaths are the health checks of Patroni's REST API, without their slash.
var HealthCheckPaths = []string{
	"primary", "read-write", "leader", "standby-leader", "replica", "read-only",
	"synchronous", "asynchronous", "quorum", "read-only-sync", "read-only-quorum", "health",
}

// PassesHealthCheck says whether a member answers a health check with 200. The rules are those of
// patroni/api.py, do_GET. Tags that keep it from leading do not matter there.
func (c *Cluster) PassesHealthCheck(m *Member, path string) bool {
	leads := m.Name == c.Leader && !c.LeaderDown // it may say "replica" for a moment yet
	replica := m.Role == "replica" && m.Running() && !truthy(m.Tags["noloadbalance"]) && !leads
	quorum := c.Settings.Quorum && m.Version.since(4, 0, 0)
	inSync := c.syncs(m) && c.Sync.has(m.Name, false) && !c.Settings.Standby
	switch path {
	case "primary", "read-write":
		return leads && !c.Settings.Standby
	case "leader":
		return leads
	case "standby-leader":
		return leads && c.Settings.Standby && (m.Role == "replica" || m.Role == "standby_leader")
	case "replica":
		return replica
	case "read-only":
		return leads || replica
	case "synchronous":
		return replica && inSync && !quorum
	case "asynchronous":
		return replica && !inSync
	case "quorum":
		return replica && inSync && quorum
	case "read-only-sync":
		return leads || replica && inSync && !quorum
	case "read-only-quorum":
		if !m.Version.since(4, 0, 0) { // it looks for "read-only" anywhere in the path
			return leads || replica
		}
		return leads || replica && inSync && quorum
	case "health":
		return m.Running()
	}
	return false
}
