package condition

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/drift"
	"github.com/quorate/quorate/witness/membership"
)

// LocalStatus holds the facts about one witness that only that witness knows.
type LocalStatus struct {
	// Self holds its name, certificates, hardware state and rejected clients.
	Self          drift.WitnessReport
	QuotaUsage    []connlimit.Usage
	AuditProblems []string // AuditProblems describes the problems with its audit archive.
	BackupOverdue bool
	BackupError   string
	Panics        []string // Panics names the functions that have panicked recently.
}

// localKinds lists the kinds of condition that [LocalStatus.Conditions] returns.
var localKinds = []string{
	alert.CertificateExpiring, alert.WitnessHardware, alert.ClientRejected, alert.WitnessQuotaHigh,
	alert.AuditLogFailing, alert.WitnessBackupStale, alert.JobPanic,
}

// witnessCertificatesName is the name in the one subject that covers the certificates of all
// witnesses. They are usually issued on the same day, and one file may serve several ports.
const witnessCertificatesName = "witnesses"

// Conditions returns the problems in the status as of the given wall time. Only a hardware problem
// has a separate subject for each witness, because the other problems tend to affect all witnesses
// alike.
func (o *LocalStatus) Conditions(wall time.Time) []alert.Condition {
	name := o.Self.Node
	out := QuotaConditions(name, o.QuotaUsage)
	// With a single report, drift.Compare has nothing to compare, and returns only the problems of
	// this witness, such as an expiring certificate.
	for _, d := range drift.Compare([]drift.ReceivedReport{{WitnessReport: o.Self}}, wall) {
		out = append(out, differenceCondition(&d))
	}
	for _, text := range o.AuditProblems {
		out = append(out, alert.NewCondition(alert.AuditLogFailing, "", "%s", text))
	}
	if o.BackupOverdue && o.BackupError != "" {
		out = append(out, alert.NewCondition(alert.WitnessBackupStale, "",
			"this witness has no recent backup. Cause: %s", o.BackupError))
	} else if o.BackupOverdue {
		out = append(out, withSteps(
			alert.NewCondition(alert.WitnessBackupStale, "", "this witness has no recent backup"), api.Remedy{
				Text:    "find the cause in the log of the witness:",
				Host:    name,
				Command: "journalctl -u witnessd",
			},
		))
	}
	for _, function := range o.Panics {
		out = append(out, withSteps(
			alert.NewCondition(alert.JobPanic, "", "a background job crashed with a panic in %s", function),
			api.Remedy{
				Text:    "find the stack trace in the log of the witness, and report it as a bug:",
				Host:    name,
				Command: "journalctl -u witnessd",
			},
		))
	}
	for i := range out {
		out[i].Witness = name
	}
	return out
}

// kindByDifference maps the ID of a [drift.Difference] to the kind of its condition. All other IDs
// have the kind [alert.Drift].
var kindByDifference = map[string]string{
	"drift.settings":    alert.DriftSettings,
	"drift.clock":       alert.DriftClock,
	"drift.certificate": alert.CertificateExpiring,
	"drift.hardware":    alert.WitnessHardware,
	"drift.disk":        alert.WitnessHardware,
	"drift.refused":     alert.ClientRejected,
}

// differenceCondition converts a finding of package drift, which compares the witnesses, into a
// condition.
func differenceCondition(d *drift.Difference) alert.Condition {
	kind, name := cmp.Or(kindByDifference[d.ID], alert.Drift), ""
	switch kind {
	case alert.Drift:
		name = strings.TrimPrefix(d.ID, "drift.")
	case alert.CertificateExpiring:
		name = witnessCertificatesName
	case alert.WitnessHardware:
		name = d.Witnesses[0]
	}
	c := withSteps(alert.NewCondition(kind, name, "%s", d.Text), d.NextSteps...)
	c.Severe = d.Severe
	if slices.Contains(localKinds, kind) {
		c.Witness = d.Witnesses[0]
		c.Text = strings.TrimPrefix(d.Text, d.Witnesses[0]+": ")
	}
	if kind == alert.ClientRejected && !d.Severe {
		// Any unauthenticated client can cause this condition, so it is only informational.
		c.Subject = alert.Subject(kind, "others")
		c.Severity = alert.Info
	}
	return c
}

// reportedConditions returns the conditions that the witnesses report about themselves, and those
// for the differences between the witnesses.
func reportedConditions(v witness.View, o *Observed) (out []alert.Condition) {
	s := v.State
	for _, m := range o.Witnesses {
		reported, hasReport := o.Reports[m.Name]
		if !hasReport && !m.Alive {
			reported = storedLocalConditions(&s.Alerts, m.Name)
		}
		for _, c := range reported {
			c.Site = m.EffectiveSite(s.Config.Witnesses)
			c.Causes = nil
			// Group the condition with the failure of its witness, so that a full disk is notified
			// once.
			if !m.IsHealthy() && c.Kind != alert.CertificateExpiring {
				c.Causes = append(siteDownCauses(c.Site), witnessesSubject)
			}
			out = append(out, c)
		}
	}
	for i := range o.Drift {
		d := &o.Drift[i]
		c := differenceCondition(d)
		if _, hasReport := o.Reports[c.Witness]; hasReport {
			continue // The witness's own report is more recent.
		}
		if d.ID == drift.IDUnreachable && isRemovedOrDown(s, o, d.Witnesses[0]) {
			continue
		}
		out = append(out, c)
	}
	return out
}

// isRemovedOrDown reports whether the named witness is being removed, or is known not to be alive.
func isRemovedOrDown(s *witness.State, o *Observed, name string) bool {
	isDown := func(m membership.WitnessInfo) bool { return m.Name == name && !m.Alive }
	return s.WitnessRemovalIndex(name) != 0 || slices.ContainsFunc(o.Witnesses, isDown)
}

// storedLocalConditions returns the conditions in the open alerts that the named witness once
// reported about itself. They stand in for a witness that has been unreachable since this one
// started, because a missing report does not mean that its problems are fixed.
func storedLocalConditions(alerts *alert.State, name string) (out []alert.Condition) {
	for _, a := range alerts.OpenAlerts() {
		for _, c := range a.Conditions {
			if c.Witness == name && slices.Contains(localKinds, c.Kind) {
				c.Severity = ""
				out = append(out, c)
			}
		}
	}
	return out
}

// QuotaConditions returns a condition for each quota of the named witness that is at least 75%
// used.
func QuotaConditions(node string, uses []connlimit.Usage) (out []alert.Condition) {
	for _, u := range uses {
		if u.Ratio() < quotaWarningRatio {
			continue
		}
		amount := fmt.Sprintf("%d of %d", u.Used, u.Limit)
		if u.Resource == "memory" || u.Resource == "keys" {
			amount = fmt.Sprintf("%.1f of %d MiB", float64(u.Used)/(1<<20), u.Limit>>20)
		}
		c := alert.NewCondition(alert.WitnessQuotaHigh, u.Port+"/"+u.Resource,
			"clients are using most of the %s port's shared quota for %s (%s)", u.Port, u.Resource, amount)
		c.Witness = node
		switch {
		case u.Owner != "":
			c.Text = fmt.Sprintf("client %s is using most of its quota for %s on the %s port (%s). "+
				"When the quota is full, only that client's requests are rejected", u.Owner, u.Resource, u.Port, amount)
			c.NextSteps = []api.Remedy{
				{
					Text: "find out why the client is filling its quota. To see which cluster the client belongs to, " +
						"run:",
					Command: "witnessctl access list",
				},
			}
			if u.Resource == "leases" {
				c.NextSteps = append(c.NextSteps, api.Remedy{
					Text: "revoke unused etcd leases with `etcdctl lease revoke ID`, " +
						"or wait until they expire. Never " +
						"revoke a lease that has keys (check with `etcdctl lease timetolive --keys ID`). To list the " +
						"leases, run this as " + u.Owner + ":",
					Command: "etcdctl lease list",
				})
			}
		case u.Resource == "load":
			c.Text = "this witness is overloaded and rejects some status updates from database members. The " +
				"displayed replication lag may be out of date. The witness handles lease renewals and failovers first"
			c.NextSteps = []api.Remedy{
				{
					Text: "give the witnesses more CPU cores or faster disks, or raise `loop_wait` in Patroni. " +
						"To check for other causes, run:",
					Command: "witnessctl doctor",
				},
			}
		case u.Resource == "unauthenticated":
			c.Text = fmt.Sprintf("the %s port has many unauthenticated connections. They use %s connection slots. "+
				"When all slots are in use, new clients may be unable to connect. This does not affect known clients "+
				"or hosts in the Quorate configuration, which have a separate limit",
				u.Port, amount)
			c.NextSteps = []api.Remedy{
				{
					Text: "block the sources of the unauthenticated connections with a firewall. " +
						"To list all connections, run:",
					Host:    node,
					Command: "ss -tn",
				},
			}
		case u.Resource == "keys":
			c.Text += ". When the quota is full, only clusters in the Quorate configuration can still write etcd keys"
			c.NextSteps = []api.Remedy{
				{
					Text:    "delete unneeded etcd keys, and compact the etcd history. To list all keys, run:",
					Command: "etcdctl get --keys-only --prefix ''",
				},
			}
		case u.Resource == "connections" && u.Port == "etcd":
			c.Text += ". If another witness fails, its clients will need connections to this witness too"
			c.NextSteps = []api.Remedy{
				{
					Text: "raise the connection limit. Either set `etcd.max_connections` in witnessd.yaml, or give " +
						"the witness more memory and a higher open-file limit. In both cases, restart the witness:",
					Host:    node,
					Command: "systemctl restart witnessd",
				},
			}
		default:
			c.NextSteps = []api.Remedy{
				{
					Text: "give each cluster its own service account, so that one cluster cannot use up the shared " +
						"quota. See docs/reference/limits.md. To list the existing accounts, run:",
					Command: "witnessctl access list",
				},
			}
		}
		out = append(out, c)
	}
	return out
}
