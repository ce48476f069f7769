package adopt

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// SiteFailover selects the evidence that allows a failover when the primary cannot be fenced, for
// example after the loss of its site.
type SiteFailover string

// The choices for a site failover.
const (
	FailoverSync SiteFailover = "sync" // FailoverSync relies on synchronous replication.
	// FailoverWatchdog relies on a verified hardware watchdog on every host.
	FailoverWatchdog SiteFailover = "watchdog"
	// FailoverLeaseExpiry assumes that the primary has stepped down when its lease has expired.
	FailoverLeaseExpiry SiteFailover = "lease-expiry"
	// FailoverManual waits until an operator confirms that the primary is off.
	FailoverManual SiteFailover = "manual"
)

// SiteFailovers lists all choices, the safest automatic one first.
var SiteFailovers = []SiteFailover{FailoverSync, FailoverWatchdog, FailoverLeaseExpiry, FailoverManual}

// powerOffEvidence is the evidence that a cluster with manual site failover accepts.
var powerOffEvidence = []host.Evidence{host.EvidenceObservedOff, host.EvidenceFeedsOff, host.EvidenceOperator}

// Apply writes the fencing policy for this choice to spec, and undoes the policy of any earlier
// choice.
func (f SiteFailover) Apply(spec *cluster.ClusterSpec) {
	spec.OnUnconfirmedFencing = ""
	if slices.Equal(spec.AcceptedEvidence, powerOffEvidence) {
		spec.AcceptedEvidence = nil
	}
	switch f {
	case FailoverLeaseExpiry:
		spec.OnUnconfirmedFencing = cluster.UnconfirmedLeaseExpiry
	case FailoverManual:
		spec.AcceptedEvidence = slices.Clone(powerOffEvidence)
	case FailoverSync, FailoverWatchdog:
	}
}

// SetSiteFailover records an operator's choice, and writes its fencing policy to the cluster's
// configuration. Only after such a choice may the adoption script turn on synchronous_mode. An
// empty choice keeps the evidence that was found.
func (c *Cluster) SetSiteFailover(choice SiteFailover) {
	if choice == "" {
		return
	}
	c.SiteFailover = choice
	c.isChosen = true
	choice.Apply(&c.Config.Clusters[0])
}

// ConfiguredFailover returns the choice that the policy of a cluster records. It returns "" for
// the default policy, under which Patroni's own settings decide. A repeated adoption uses it to
// keep the earlier choice without asking the operator again.
func ConfiguredFailover(spec *cluster.ClusterSpec) SiteFailover {
	switch {
	case spec.OnUnconfirmedFencing == cluster.UnconfirmedLeaseExpiry:
		return FailoverLeaseExpiry
	case slices.Equal(spec.AcceptedEvidence, powerOffEvidence):
		return FailoverManual
	}
	return ""
}

// dynamicConfig is the part of Patroni's dynamic configuration that matters for a failover.
type dynamicConfig struct {
	TTL          int `yaml:"ttl"`
	LoopWait     int `yaml:"loop_wait"`
	RetryTimeout int `yaml:"retry_timeout"`
	// Patroni accepts booleans, numbers and strings for its switches. Nil means not set.
	SynchronousMode any `yaml:"synchronous_mode"`
	FailsafeMode    any `yaml:"failsafe_mode"`
	PostgreSQL      struct {
		UsePgRewind any `yaml:"use_pg_rewind"`
	} `yaml:"postgresql"`
}

// isOn reports whether Patroni treats the value of a boolean setting as enabled.
func isOn(value any) bool {
	return slices.Contains([]string{"on", "true", "yes", "1", "quorum"}, strings.ToLower(fmt.Sprint(value)))
}

// isTurnedOff reports whether an operator has set a switch to off, rather than left it unset.
func isTurnedOff(value any) bool { return value != nil && !isOn(value) }

// watchdogSection is a member's watchdog configuration, or the tag that publishes it.
type watchdogSection map[string]any

// isEnabled reports whether the section exists and lets Patroni use a watchdog.
func (w watchdogSection) isEnabled() bool {
	if w["mode"] == nil {
		return len(w) > 0
	}
	mode := strings.ToLower(fmt.Sprint(w["mode"]))
	return slices.Contains([]string{"auto", "automatic", "require", "required"}, mode)
}

// availableFailover returns the safe kind of site failover that a cluster is already set up for, or
// "" if there is none. The script from [Cluster.PatroniScript] verifies the setup on each host.
func availableFailover(config *dynamicConfig, nodes []node) SiteFailover {
	switch {
	case isOn(config.SynchronousMode):
		return FailoverSync
	case !slices.ContainsFunc(nodes, func(n node) bool { return !n.watchdog.isEnabled() }):
		return FailoverWatchdog
	}
	return ""
}

// configWarnings returns a note for each risky setting that the adoption script leaves unchanged.
func (c *dynamicConfig) configWarnings() []string {
	var notes []string
	if least := c.LoopWait + 2*c.RetryTimeout; least > c.TTL {
		notes = append(notes, fmt.Sprintf("Patroni's ttl is less than loop_wait + 2 × retry_timeout. "+
			"The primary can lose its lease if the witnesses respond slowly. "+
			"Run `patronictl -c /etc/patroni/config.yml edit-config -s ttl=%d`", least))
	}
	if isTurnedOff(c.FailsafeMode) {
		notes = append(notes, "failsafe_mode is off, so the primary stops if it loses contact with all witnesses. "+
			"Run `patronictl -c /etc/patroni/config.yml edit-config -s failsafe_mode=true`")
	}
	if isTurnedOff(c.PostgreSQL.UsePgRewind) {
		notes = append(notes, "use_pg_rewind is off, so a former primary may be unable to rejoin. "+
			"Run `patronictl -c /etc/patroni/config.yml edit-config -s postgresql.use_pg_rewind=true`")
	}
	return notes
}

// defaultDynamicConfig returns Patroni's defaults.
func defaultDynamicConfig() dynamicConfig {
	return dynamicConfig{TTL: 30, LoopWait: 10, RetryTimeout: 10}
}
