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

// LocalStatus is what only one witness knows of itself.
type LocalStatus struct {
	Self          drift.WitnessReport // its name, certificates, machine, and whom it has refused
	QuotaUsage    []connlimit.Usage
	AuditProblems []string // what is wrong with its archive
	BackupOverdue bool
	BackupError   string
	Panics        []string // the functions that have panicked recently
}

// ownKinds are those that [Own.Conditions] makes.
var ownKinds = []string{alert.CertificateExpiring, alert.WitnessHardware, alert.ClientRejected, alert.WitnessQuotaHigh, alert.AuditLogFailing, alert.WitnessBackupStale, alert.JobPanic}

// ownCertificates names those of all witnesses: they are mostly made on one day, and one file may serve several ports.
const ownCertificates = "witnesses"

// Conditions judges it at a wall time. Only the machine has a subject for each witness: the rest befalls all alike.
func (o *LocalStatus) Conditions(wall time.Time) []alert.Condition {
	name := o.Self.Node
	out := QuotaConditions(name, o.QuotaUsage)
	for _, d := range drift.Compare([]drift.ReceivedReport{{WitnessReport: o.Self}}, wall) {
		out = append(out, ofDifference(&d))
	}
	for _, text := range o.AuditProblems {
		out = append(out, alert.NewCondition(alert.AuditLogFailing, "", "%s", text))
	}
	if o.BackupOverdue && o.BackupError != "" {
		out = append(out, alert.NewCondition(alert.WitnessBackupStale, "", "this witness has no recent backup. Cause: %s", o.BackupError))
	} else if o.BackupOverdue {
		out = append(out, with(alert.NewCondition(alert.WitnessBackupStale, "", "this witness has no recent backup"), api.Remedy{Text: "find the cause in the log of the witness:", Host: name, Command: "journalctl -u witnessd"}))
	}
	for _, function := range o.Panics {
		out = append(out, with(alert.NewCondition(alert.JobPanic, "", "a background job crashed with a panic in %s", function),
			api.Remedy{Text: "find the stack trace in the log of the witness, and report it as a bug:", Host: name, Command: "journalctl -u witnessd"}))
	}
	for i := range out {
		out[i].Witness = name
	}
	return out
}

var kindOfDifference = map[string]string{
	"drift.settings": alert.DriftSettings, "drift.clock": alert.DriftClock,
	"drift.certificate": alert.CertificateExpiring, "drift.hardware": alert.WitnessHardware, "drift.disk": alert.WitnessHardware, "drift.refused": alert.ClientRejected,
}

func ofDifference(d *drift.Difference) alert.Condition {
	kind, name := cmp.Or(kindOfDifference[d.ID], alert.Drift), ""
	switch kind {
	case alert.Drift:
		name = strings.TrimPrefix(d.ID, "drift.")
	case alert.CertificateExpiring:
		name = ownCertificates
	case alert.WitnessHardware:
		name = d.Witnesses[0]
	}
	c := with(alert.NewCondition(kind, name, "%s", d.Text), d.NextSteps...)
	if c.Severe = d.Severe; slices.Contains(ownKinds, kind) {
		c.Witness, c.Text = d.Witnesses[0], strings.TrimPrefix(d.Text, d.Witnesses[0]+": ")
	}
	if kind == alert.ClientRejected && !d.Severe { // any stranger can cause it
		c.Subject, c.Severity = alert.Subject(kind, "others"), alert.Info
	}
	return c
}

// ofReports has what the witnesses say of themselves, and how they differ.
func ofReports(v witness.View, o *Observed) (out []alert.Condition) {
	s := v.State
	for _, m := range o.Witnesses {
		said, heard := o.Reports[m.Name]
		if !heard && !m.Alive {
			said = remembered(&s.Alerts, m.Name)
		}
		for _, c := range said {
			c.Site = m.EffectiveSite(s.Config.Witnesses)
			if c.Causes = nil; !m.IsHealthy() && c.Kind != alert.CertificateExpiring { // a full disk is told once
				c.Causes = append(lostSite(c.Site), theWitnesses)
			}
			out = append(out, c)
		}
	}
	for i := range o.Drift {
		d := &o.Drift[i]
		c := ofDifference(d)
		_, heard := o.Reports[c.Witness] // The own report of a witness is more recent.
		away := func(m membership.WitnessInfo) bool { return m.Name == d.Witnesses[0] && !m.Alive }
		if !heard && (d.ID != drift.IDUnreachable || s.WitnessRemovalIndex(d.Witnesses[0]) == 0 && !slices.ContainsFunc(o.Witnesses, away)) {
			out = append(out, c)
		}
	}
	return out
}

// remembered returns what the open alerts have of a witness's own: that it is silent since this one was started mends nothing.
func remembered(board *alert.State, name string) (out []alert.Condition) {
	for _, a := range board.OpenAlerts() {
		for _, c := range a.Conditions {
			if c.Witness == name && slices.Contains(ownKinds, c.Kind) {
				c.Severity = ""
				out = append(out, c)
			}
		}
	}
	return out
}

// QuotaConditions names what is nearly full at one witness.
func QuotaConditions(node string, uses []connlimit.Usage) (out []alert.Condition) {
	for _, u := range uses {
		if u.Ratio() < nearlyFull {
			continue
		}
		amount := fmt.Sprintf("%d of %d", u.Used, u.Limit)
		if u.Resource == "memory" || u.Resource == "keys" {
			amount = fmt.Sprintf("%.1f of %d MiB", float64(u.Used)/(1<<20), u.Limit>>20)
		}
		c := alert.NewCondition(alert.WitnessQuotaHigh, u.Port+"/"+u.Resource, "high quota usage on the %s port (%s): %s", u.Port, u.Resource, amount)
		c.Witness = node
		switch {
		case u.Owner != "":
			c.Text += " used by " + u.Owner + ". Requests over this quota are rejected, but other clients are not affected"
			c.NextSteps = []api.Remedy{{Text: "stop the client that is filling its quota. To see which cluster the client belongs to, run:", Command: "witnessctl access list"}}
			if u.Resource == "leases" {
				c.NextSteps = append(c.NextSteps, api.Remedy{Text: "revoke unused etcd leases with `etcdctl lease revoke ID`, or wait until they expire. Never " +
					"revoke a lease that has keys (check with `etcdctl lease timetolive --keys ID`). To list the " +
					"leases, run this as " + u.Owner + ":", Command: "etcdctl lease list"})
			}
		case u.Resource == "load":
			c.Text = "this witness is overloaded and rejects some status updates from database members. " +
				"The replication positions that it shows may be out of date. Lease renewals and failovers have priority"
			c.NextSteps = []api.Remedy{{Text: "give the witnesses more CPU cores or faster disks, or raise `loop_wait` in Patroni. To check for other causes, run:", Command: "witnessctl doctor"}}
		case u.Resource == "unauthenticated":
			c.Text += " used by unauthenticated connections. Configured hosts and known clients have a separate quota"
			c.NextSteps = []api.Remedy{{Text: "block the sources of the unauthenticated connections with a firewall. To list all connections, run:", Host: node, Command: "ss -tn"}}
		case u.Resource == "keys":
			c.Text += " used. When the quota is full, only the clusters in the Quorate configuration can write keys"
			c.NextSteps = []api.Remedy{{Text: "delete unneeded etcd keys, and compact the etcd history. To list all keys, run:", Command: "etcdctl get --keys-only --prefix ''"}}
		case u.Resource == "connections" && u.Port == "etcd":
			c.Text += " used by all clients together. If another witness fails, this witness must also accept the " +
				"connections of that witness's clients"
			c.NextSteps = []api.Remedy{{Text: "give the witness more memory and a higher open-file limit, or raise `etcd.max_connections` in witnessd.yaml. " +
				"Then restart the witness:", Host: node, Command: "systemctl restart witnessd"}}
		default:
			c.Text += " used by all clients together"
			c.NextSteps = []api.Remedy{{Text: "give each cluster its own service account, so that it has a separate quota (see docs/reference/limits.md). " +
				"To list the existing accounts, run:", Command: "witnessctl access list"}}
		}
		out = append(out, c)
	}
	return out
}
