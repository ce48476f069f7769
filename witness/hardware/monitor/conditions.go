package monitor

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/hardware"
)

// Conditions returns the alert conditions for degraded hardware and for contracts that are due.
func (m *Monitor) Conditions(v witness.View) []alert.Condition {
	return append(m.hardwareConditions(v.State), contractConditions(v.State.Config.Contracts, time.Now())...)
}

// hardwareConditions returns a condition for each degraded area. It also repeats each condition of
// an open alert whose repair has not been observed, so that missing data resolves no alert.
func (m *Monitor) hardwareConditions(s *witness.State) (out []alert.Condition) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.applyConfig(m.Node.State().Config)
	if len(m.targets) == 0 {
		return nil
	}
	for name := range m.readings {
		power, storage := m.currentAreas(s, name)
		if power.Health == api.HardwareDegraded {
			impact := "has a power supply problem"
			if power.Redundancy == api.HardwareNotRedundant {
				impact = "has no power redundancy"
			}
			out = append(out, newHostCondition(s, alert.PowerDegraded, name, impact, power.Reason))
		}
		if storage.Health == api.HardwareDegraded {
			out = append(out, newHostCondition(s, alert.StorageDegraded, name, "has degraded storage", storage.Reason))
		}
	}
	slices.SortFunc(out, func(a, b alert.Condition) int { return cmp.Compare(a.Subject, b.Subject) })
	return append(out, s.Alerts.OpenConditions(func(c *alert.Condition) bool { return m.isUndecided(s, c) })...)
}

// isUndecided reports whether c is a hardware condition that the current data neither confirms nor
// refutes. That is so if the reading is incomplete, or if a part that c names has an unknown health.
// The caller must hold m.mu.
func (m *Monitor) isUndecided(s *witness.State, c *alert.Condition) bool {
	isHardware := c.Kind == alert.PowerDegraded || c.Kind == alert.StorageDegraded
	if !isHardware || m.targets[c.Host] == nil {
		return false
	}
	current, storage := m.currentAreas(s, c.Host)
	if c.Kind == alert.StorageDegraded {
		current = storage
	}
	if current.Health != api.HardwareUnknown {
		return false
	}
	return !current.IsComplete || slices.ContainsFunc(current.Parts, func(p api.HardwarePart) bool {
		return p.Health == api.HardwareUnknown && strings.Contains(c.Text, p.Name)
	})
}

// newHostCondition returns a condition about the hardware of a host. It names the host's cluster
// and tier, so that alerts are routed like the other alerts of that cluster.
func newHostCondition(s *witness.State, kind, name, impact, cause string) alert.Condition {
	c := alert.NewCondition(kind, name, "host %s %s. Cause: %s", name, impact, cause)
	c.Host = name
	c.NextSteps = []api.Remedy{{Command: "witnessctl hardware health " + name}}
	if spec := s.HostSpec(name); spec != nil {
		c.Site = spec.Site
	}
	if cluster, _, ok := s.MemberOn(name); ok {
		c.Cluster = cluster
		c.Tier = s.Config.ClusterTier(s.Config.Cluster(cluster)).Name
	}
	return c
}

// contractConditions returns a condition for each contract that has expired or expires soon. The
// text has no countdown, because each change of the text is written to the Raft log.
func contractConditions(contracts []hardware.Contract, now time.Time) (out []alert.Condition) {
	for i := range contracts {
		contract := &contracts[i]
		_, status := contract.TimeLeft(now)
		if status == api.ContractActive {
			continue
		}
		kind, verb := alert.ContractExpiring, "ends"
		if status == api.ContractExpired {
			kind, verb = alert.ContractExpired, "ended"
		}
		c := alert.NewCondition(kind, contract.Name, "contract %s (%s) %s on %s",
			contract.Name, contract.Kind, verb, contract.Ends)
		var covered []string
		for _, component := range contract.Covers {
			covered = append(covered, component.Describe())
		}
		if len(covered) > 0 {
			c.Text += ". It covers " + textutil.JoinFirst(covered, 3)
		}
		c.NextSteps = []api.Remedy{{Command: "witnessctl hardware lifecycle"}}
		out = append(out, c)
	}
	return out
}
