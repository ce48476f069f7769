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
	"github.com/quorate/quorate/witness/member"
)

// Own is what only one witness knows of itself.
type Own struct {
	Self        drift.Self // its name, certificates, machine, and whom it has refused
	Room        []connlimit.Use
	Audit       []string // what is wrong with its archive
	BackupLate  bool
	BackupFault string
	Panics      []string // the functions that have panicked recently
}

// ownKinds are those that [Own.Conditions] makes.
var ownKinds = []string{alert.Certificate, alert.Hardware, alert.Refused, alert.Room, alert.Audit, alert.Backup, alert.JobPanic}

// ownCertificates names those of all witnesses: they are mostly made on one day, and one file may serve several ports.
const ownCertificates = "witnesses"

// Conditions judges it at a wall time. Only the machine has a subject for each witness: the rest befalls all alike.
func (o *Own) Conditions(wall time.Time) []alert.Condition {
	name := o.Self.Node
	out := Room(name, o.Room)
	for _, d := range drift.Compare([]drift.Heard{{Self: o.Self}}, wall) {
		out = append(out, ofDifference(&d))
	}
	for _, text := range o.Audit {
		out = append(out, alert.New(alert.Audit, "", "%s", text))
	}
	if o.BackupLate && o.BackupFault != "" {
		out = append(out, alert.New(alert.Backup, "", "it has no backup that is new enough: %s", o.BackupFault))
	} else if o.BackupLate {
		out = append(out, with(alert.New(alert.Backup, "", "it has no backup that is new enough"), api.Remedy{Text: "its log says why:", On: name, Run: "journalctl -u witnessd"}))
	}
	for _, function := range o.Panics {
		out = append(out, with(alert.New(alert.JobPanic, "", "a job has crashed with a panic in %s", function),
			api.Remedy{Text: "report the stack trace from its log as a bug:", On: name, Run: "journalctl -u witnessd"}))
	}
	for i := range out {
		out[i].Witness = name
	}
	return out
}

var kindOfDifference = map[string]string{
	"drift.settings": alert.DriftSettings, "drift.clock": alert.DriftClock,
	"drift.certificate": alert.Certificate, "drift.hardware": alert.Hardware, "drift.disk": alert.Hardware, "drift.refused": alert.Refused,
}

func ofDifference(d *drift.Difference) alert.Condition {
	kind, name := cmp.Or(kindOfDifference[d.ID], alert.Drift), ""
	switch kind {
	case alert.Drift:
		name = strings.TrimPrefix(d.ID, "drift.")
	case alert.Certificate:
		name = ownCertificates
	case alert.Hardware:
		name = d.Nodes[0]
	}
	c := with(alert.New(kind, name, "%s", d.Text), d.Do...)
	if c.Grave = d.Grave; slices.Contains(ownKinds, kind) {
		c.Witness, c.Text = d.Nodes[0], strings.TrimPrefix(d.Text, d.Nodes[0]+": ")
	}
	if kind == alert.Refused && !d.Grave { // any stranger can cause it
		c.Subject, c.Severity = alert.Subject(kind, "others"), alert.Info
	}
	return c
}

// ofReports has what the witnesses say of themselves, and how they differ.
func ofReports(v witness.View, o *Observed) (out []alert.Condition) {
	s := v.State
	for _, m := range o.Members {
		said, heard := o.Said[m.Name]
		if !heard && !m.Alive {
			said = remembered(&s.Alerts, m.Name)
		}
		for _, c := range said {
			c.Site = m.SiteBy(s.Config.Witnesses)
			if c.Causes = nil; !m.Able() && c.Kind != alert.Certificate { // a full disk is told once
				c.Causes = append(lostSite(c.Site), theWitnesses)
			}
			out = append(out, c)
		}
	}
	for i := range o.Drift {
		d := &o.Drift[i]
		c := ofDifference(d)
		_, heard := o.Said[c.Witness] // The own report of a witness is more recent.
		away := func(m member.NodeMember) bool { return m.Name == d.Nodes[0] && !m.Alive }
		if !heard && (d.ID != drift.Silent || s.Removed(d.Nodes[0]) == 0 && !slices.ContainsFunc(o.Members, away)) {
			out = append(out, c)
		}
	}
	return out
}

// remembered returns what the open alerts have of a witness's own: that it is silent since this one was started mends nothing.
func remembered(board *alert.Board, name string) (out []alert.Condition) {
	for _, a := range board.Open() {
		for _, c := range a.Worst {
			if c.Witness == name && slices.Contains(ownKinds, c.Kind) {
				c.Severity = ""
				out = append(out, c)
			}
		}
	}
	return out
}

// Room names what is nearly full at one witness.
func Room(node string, uses []connlimit.Use) (out []alert.Condition) {
	for _, u := range uses {
		if u.Ratio() < nearlyFull {
			continue
		}
		amount := fmt.Sprintf("%d of %d", u.Used, u.Limit)
		if u.What == "memory" || u.What == "keys" {
			amount = fmt.Sprintf("%.1f of %d MiB", float64(u.Used)/(1<<20), u.Limit>>20)
		}
		c := alert.New(alert.Room, u.Port+"/"+u.What, "%s at its %s port: %s", u.What, u.Port, amount)
		c.Witness = node
		switch {
		case u.Owner != "":
			c.Text += " are taken by " + u.Owner + "; beyond that it is refused, and others notice nothing"
			c.Do = []api.Remedy{{Text: "stop the program that runs wild; this shows of which cluster it is:", Run: "witnessctl access list"}}
			if u.What == "leases" {
				c.Do = append(c.Do, api.Remedy{Text: "they last for their TTL; `etcdctl lease revoke ID` ends one, but never end one with keys (`lease timetolive --keys ID`). As " + u.Owner + ", this lists them:", Run: "etcdctl lease list"})
			}
		case u.What == "load":
			c.Text = "overloaded: it refuses some of what members report at each turn, so their positions may be old; renewals and failovers go first"
			c.Do = []api.Remedy{{Text: "give the witnesses more processors or faster disks, or the clusters a longer loop_wait; this looks for a cause:", Run: "witnessctl doctor"}}
		case u.What == "unauthenticated":
			c.Text += " places are taken by connections that do not say who they are; declared hosts and known clients have their own"
			c.Do = []api.Remedy{{Text: "keep them out by a firewall; this shows their addresses:", On: node, Run: "ss -tn"}}
		case u.What == "keys":
			c.Text += " are taken; beyond that, only declared clusters can write"
			c.Do = []api.Remedy{{Text: "delete what nobody needs, and compact; this lists all keys:", Run: "etcdctl get --keys-only --prefix ''"}}
		case u.What == "connections" && u.Port == "etcd":
			c.Text += " are taken by all clients together; those of a witness that fails would come on top"
			c.Do = []api.Remedy{{Text: "give it more memory and open files, or raise etcd.connections in its witnessd.yaml; then:", On: node, Run: "systemctl restart witnessd"}}
		default:
			c.Text += " are taken by all clients together"
			c.Do = []api.Remedy{{Text: "give each cluster a principal, and with it a budget of its own (docs/neighbours.md); these have one:", Run: "witnessctl access list"}}
		}
		out = append(out, c)
	}
	return out
}
