package check

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/options"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/stretch"
)

// storageReport is the latest report of one host for a GlusterFS or Ceph check.
type storageReport struct {
	api.StorageReport
	firstReceivedAt time.Time // firstReceivedAt is when any witness received the report from the agent.
	storedAt        time.Time // storedAt is when this witness stored the report.
}

// storageStates has the verdict, the kind of alert and the wording for each state of a storage system.
var storageStates = map[string]struct{ verdict, kind, text string }{
	api.StorageHealthy:    {verdict: verdictPassing},
	api.StorageDegraded:   {verdictDegraded, alert.StretchDegraded, "is degraded"},
	api.StorageUnknown:    {verdictUnknown, alert.StretchUnknown, "has an unknown state"},
	api.StorageSuspect:    {verdictUnknown, alert.StretchSuspect, "may be down"},
	api.StorageSplitBrain: {verdictFailing, alert.StretchSplitBrain, "has files in split-brain"},
	api.StorageDown:       {verdictFailing, alert.StretchDown, "is down"},
}

// newStorageProbe only validates the settings, because the agents run storage checks.
func newStorageProbe(s *settingsParser) probe {
	var hosts string
	s.Parse(s.values, options.Fields{"hosts": &hosts})
	if len(s.spec.StorageHosts()) == 0 {
		s.Add("hosts: is required. List the storage hosts that run witness-agent, separated by commas")
	}
	return func(context.Context, *alert.CheckResult) error { return errNoVerdict }
}

// RecordStorageReport stores an agent's report for a storage check. The other witnesses fetch the
// report from this witness.
func (c *Checker) RecordStorageReport(check string, r api.StorageReport) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.storeStorageReport(check, r, time.Now())
}

// storeStorageReport stores a report if it is newer than the stored one from the same host. The
// caller must hold c.mu.
func (c *Checker) storeStorageReport(name string, r api.StorageReport, receivedAt time.Time) {
	check := c.running[name]
	if check == nil || check.spec.Driver != r.Driver || !slices.Contains(check.spec.StorageHosts(), r.Host) {
		return
	}
	if receivedAt.After(check.storageReports[r.Host].firstReceivedAt) {
		check.storageReports[r.Host] = storageReport{r, receivedAt, time.Now()}
	}
}

// StorageStatus returns the current state of the storage that the named check observes. The state
// is unknown if there is no such check.
func (c *Checker) StorageStatus(check string) api.StorageStatus {
	cfg := c.Node.State().Config
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.combineStorageReports(cfg, check)
}

// combineStorageReports implements StorageStatus. The caller must hold c.mu.
func (c *Checker) combineStorageReports(cfg *witness.Config, name string) api.StorageStatus {
	check := c.running[name]
	if check == nil {
		return stretch.Combine(nil, nil, 0)
	}
	var hosts []host.Host
	for _, name := range check.spec.StorageHosts() {
		if h := cfg.Host(name); h != nil {
			hosts = append(hosts, *h)
		}
	}
	reports := map[string]stretch.Report{}
	for name, r := range check.storageReports {
		reports[name] = stretch.Report{StorageReport: r.StorageReport, Age: time.Since(r.firstReceivedAt)}
	}
	return stretch.Combine(hosts, reports, check.spec.EffectiveInterval())
}

// storageConditions returns the alert condition for a storage check, unless the storage is healthy.
// An unknown state does not show that an outage has ended, so it keeps the condition of an outage.
func storageConditions(s *witness.State, status alert.CheckStatus) []alert.Condition {
	state := storageStates[status.Storage.State]
	if state.kind == "" {
		return nil
	}
	c := alert.NewCondition(state.kind, status.Name, "storage %s %s. Cause: %s",
		status.Name, state.text, status.Storage.Text)
	if state.kind == alert.StretchUnknown {
		isOutage := func(open *alert.Condition) bool { return open.Subject == c.Subject && open.Severe }
		if open := s.Alerts.OpenConditions(isOutage); len(open) > 0 {
			return open
		}
	}
	// The condition has no causes and is never suppressed. Neither a site failure nor a plan should
	// stop storage that spans sites, so their alerts must not hide this one.
	c.Severe = alert.KindOf(state.kind).Severity == alert.Critical
	c.NextSteps = []api.Remedy{{Command: "witnessctl check list " + status.Name}}
	if cl := s.Cluster(status.Cluster); cl != nil {
		c.Cluster, c.Tier = cl.Name, s.Config.ClusterTier(cl.Spec).Name
	}
	return []alert.Condition{c}
}
