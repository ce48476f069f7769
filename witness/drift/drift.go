// Package drift finds differences between witnesses that should be alike. Each
// one reports about itself; [Compare] is a pure function of these reports, and the
// [Detector] collects them. It mends nothing, and no decision depends on it.
package drift

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/image/update"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/health"
)

// WitnessReport is what one witness says of itself. It holds no secret: files appear as
// fingerprints.
type WitnessReport struct {
	Node             string               `json:"node"`
	Site             string               `json:"site,omitempty"`
	Version          string               `json:"version"`
	TZData           string               `json:"tzdata,omitempty"`            // IANA release of its time zone data
	FeatureLevel     int                  `json:"level"`                       // newest feature level that it knows
	Settings         map[string]string    `json:"settings"`                    // that should be the same on all
	Certificates     []CertificateExpiry  `json:"certificates,omitempty"`      // that it serves or shows
	Sockets          []string             `json:"sockets,omitempty"`           // listening beyond loopback, as tcp/8080
	Firewall         string               `json:"firewall,omitempty"`          // fingerprint of its rules; "" = not readable
	DiskStalls       uint64               `json:"stalls,omitempty"`            // times its disk hung since it was started
	HardwareProblems []hw.HardwareProblem `json:"hardware_problems,omitempty"` // with its machine
	RejectedClients  []RejectedClient     `json:"refused,omitempty"`           // whom it turned away lately
	LocalCredentials []LocalCredential    `json:"local_credentials,omitempty"` // whom its own files let in
	Time             time.Time            `json:"time"`                        // its clock, the time
}

// LocalCredential is a key, user, group or network that the files of a witness name.
type LocalCredential struct {
	Name   string `json:"name"`
	Kind   string `json:"kind"`
	Grants string `json:"grants"`
}

// CertificateExpiry is one certificate of a witness.
type CertificateExpiry struct {
	Name     string    `json:"name"` // setting that names it
	NotAfter time.Time `json:"not_after"`
}

// ReceivedReport is a report with what its reader knows about its way.
type ReceivedReport struct {
	WitnessReport
	ClockOffset       time.Duration // of its clock from the reader's
	OffsetUncertainty time.Duration // how far the offset may be wrong: half of the round trip
	Err               string        // why there is no report; then only Node is set
}

// Difference is one difference, or one thing that is about to end.
type Difference struct {
	ID        string   `json:"id" doc:"ID of the comparison"`
	Severe    bool     `json:"severe" doc:"true if the difference can affect a failover"`
	Witnesses []string `json:"witnesses" doc:"names of the witnesses that differ"`
	Text      string   `json:"text" doc:"description of the difference"`

	NextSteps []api.Remedy `json:"next_steps" doc:"steps that resolve the difference"`
}

// Limits of what is worth a word.
const (
	maxOffset   = time.Second         // certificates, signatures and records use the wall clock
	expiresSoon = 14 * 24 * time.Hour // and a certificate that is renewed by hand takes days
)

// IDUnreachable is the id of a witness that gives no report.
const IDUnreachable = "drift.silent"

// Compare returns what is different between the witnesses, the worst first. now
// is the wall clock of the reader.
func Compare(all []ReceivedReport, now time.Time) []Difference {
	var out []Difference
	add := func(f Difference) { out = append(out, f) }
	var heard []ReceivedReport
	for _, h := range all {
		if h.Err != "" {
			add(Difference{IDUnreachable, false, []string{h.Node}, fmt.Sprintf("cannot compare %s with the other witnesses, because it did not report its settings: %s", h.Node, h.Err), append(health.UnreachableWitnessSteps(h.Node), api.Remedy{Text: "upgrade the witness if it runs an older version than the others"})})
			continue
		}
		heard = append(heard, h)
	}
	slices.SortFunc(heard, func(a, b ReceivedReport) int { return cmp.Compare(a.Node, b.Node) })
	odd(heard, "drift.version", false, "the Quorate version", func([]string) []api.Remedy { return finish(heard) }, func(r *WitnessReport) string { return r.Version }, add)
	updateZones := each("update the tzdata package, and then restart the witness:", "systemctl restart witnessd")
	odd(heard, "drift.version", false, "the version of the time zone data", updateZones, func(r *WitnessReport) string { return r.TZData }, add)
	settings(heard, add)
	sockets(heard, add)
	odd(heard, "drift.firewall", false, "the rule set of the firewall", each("compare the firewall rules with those of another witness:", "nft list ruleset"), func(r *WitnessReport) string { return r.Firewall }, add)
	for i := range heard {
		certificates(&heard[i], now, add)
		clock(&heard[i], add)
		for _, t := range heard[i].HardwareProblems {
			add(Difference{"drift.hardware", t.Severe, []string{heard[i].Node}, heard[i].Node + ": " + t.Text, look(t.NextStep, heard[i].Node, t.Command)})
		}
		refused(&heard[i].WitnessReport, add)
		if heard[i].DiskStalls > 0 {
			add(Difference{"drift.disk", true, []string{heard[i].Node}, fmt.Sprintf("the disk of %s has stalled, which temporarily disconnected the witness. Stalls since the witness started: %d", heard[i].Node, heard[i].DiskStalls), look("check the kernel log, and replace the disk:", heard[i].Node, "dmesg --level=err,warn")})
		}
	}
	slices.SortStableFunc(out, func(a, b Difference) int { return cmp.Compare(rank(a), rank(b)) })
	return out
}

// look is one step. Without a command, and the host for it, it is a deed.
func look(text, on, run string) []api.Remedy {
	if run == "" {
		on = ""
	}
	return []api.Remedy{{Text: text, Host: on, Command: run}}
}

// each is the same step on every witness that differs.
func each(text, run string) func(nodes []string) []api.Remedy {
	return func(nodes []string) []api.Remedy {
		var out []api.Remedy
		for _, node := range nodes {
			out = append(out, look(text, node, run)...)
		}
		return out
	}
}

// finish ends an upgrade: each witness that is older than the newest is named.
func finish(heard []ReceivedReport) []api.Remedy {
	newest := ""
	for i := range heard {
		if v := heard[i].Version; newest == "" || update.IsNewer(v, newest) {
			newest = v
		}
	}
	var out []api.Remedy
	for i := range heard {
		if update.IsNewer(newest, heard[i].Version) {
			out = append(out, api.Remedy{Text: "install " + newest + " on " + heard[i].Node + ". New features stay disabled until all witnesses are upgraded. After the installation, restart the witness:", Host: heard[i].Node, Command: "systemctl restart witnessd"})
		}
	}
	if len(out) == 0 { // builds of developers, which have no order
		return look("install the same version on all witnesses, because new features require all of them to be upgraded", "", "")
	}
	return out
}

func rank(f Difference) int {
	if f.Severe {
		return 0
	}
	return 1
}

// settings compares every setting that at least one witness reports.
func settings(heard []ReceivedReport, add func(Difference)) {
	names := map[string]bool{}
	for i := range heard {
		for name := range heard[i].Settings {
			names[name] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		odd(heard, "drift.settings", true, "the setting "+name, each("set "+name+" in witnessd.yaml to the same value as on the other witnesses, and then restart the witness:", "systemctl restart witnessd"),
			func(r *WitnessReport) string { return cmp.Or(r.Settings[name], "none") }, add)
	}
}

// odd reports the witnesses whose value is not that of most. An empty value is
// not known, and compared with nothing.
func odd(heard []ReceivedReport, id string, grave bool, what string, do func(nodes []string) []api.Remedy, value func(*WitnessReport) string, add func(Difference)) {
	by := map[string][]string{}
	for i := range heard {
		if v := value(&heard[i].WitnessReport); v != "" {
			by[v] = append(by[v], heard[i].Node)
		}
	}
	if len(by) < 2 {
		return
	}
	values := slices.Sorted(maps.Keys(by))
	slices.SortStableFunc(values, func(a, b string) int { return cmp.Compare(len(by[b]), len(by[a])) })
	f := Difference{ID: id, Severe: grave}
	var parts []string
	for i, v := range values {
		if i > 0 || len(by[v]) == len(by[values[1]]) { // without a majority all of them differ
			f.Witnesses = append(f.Witnesses, by[v]...)
		}
		parts = append(parts, v+" on "+strings.Join(by[v], " and "))
	}
	f.Text = what + " differs between the witnesses: " + strings.Join(parts, ", ")
	slices.Sort(f.Witnesses)
	f.NextSteps = do(f.Witnesses)
	add(f)
}

// sockets names the ports that are open on some witnesses only.
func sockets(heard []ReceivedReport, add func(Difference)) {
	on := map[string][]string{}
	known := 0
	for i := range heard {
		if len(heard[i].Sockets) > 0 {
			known++
		}
		for _, s := range heard[i].Sockets {
			on[s] = append(on[s], heard[i].Node)
		}
	}
	f := Difference{ID: "drift.sockets"}
	var parts []string
	for _, s := range slices.Sorted(maps.Keys(on)) {
		if len(on[s]) < known {
			parts = append(parts, s+" is open on "+strings.Join(on[s], " and ")+" only")
			f.Witnesses = append(f.Witnesses, on[s]...)
		}
	}
	if len(parts) == 0 {
		return
	}
	slices.Sort(f.Witnesses)
	f.Witnesses, f.Text = slices.Compact(f.Witnesses), strings.Join(parts, ", ")
	f.NextSteps = each("stop the service that listens on the extra port, or close the port. To find the service:", "ss -lntup")(f.Witnesses)
	add(f)
}

func certificates(h *ReceivedReport, now time.Time, add func(Difference)) {
	for _, c := range h.Certificates {
		left := c.NotAfter.Sub(now)
		if left > expiresSoon {
			continue
		}
		f := Difference{"drift.certificate", left < expiresSoon/7, []string{h.Node}, "", look("replace the certificate file. The witness reloads it automatically. To verify:", h.Node, "witnessctl doctor")}
		ends := "expires"
		if left <= 0 {
			ends = "expired"
		}
		f.Text = fmt.Sprintf("the certificate %s of %s %s on %s", c.Name, h.Node, ends, c.NotAfter.Format(time.DateOnly))
		add(f)
	}
}

func clock(h *ReceivedReport, add func(Difference)) {
	if h.ClockOffset.Abs() <= maxOffset+h.OffsetUncertainty {
		return
	}
	way := "ahead of"
	if h.ClockOffset < 0 {
		way = "behind"
	}
	add(Difference{
		"drift.clock", false,
		[]string{h.Node},
		fmt.Sprintf("the clock of %s is %s %s the clock of the witness that ran this check", h.Node, h.ClockOffset.Abs().Round(100*time.Millisecond), way),
		look("synchronize the clock with chrony or systemd-timesyncd. Certificates, signatures and the audit log depend on it:", h.Node, "timedatectl set-ntp true"),
	})
}
