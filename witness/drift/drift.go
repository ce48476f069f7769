// Package drift finds differences between witnesses that should be configured alike. Each witness
// reports on itself. The [Detector] collects these reports, and [Compare] is a pure function of
// them. The package repairs nothing, and no decision depends on it.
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

// WitnessReport is the description that one witness gives of itself. It contains no secrets,
// because files appear only as fingerprints.
type WitnessReport struct {
	Node         string `json:"node"`
	Site         string `json:"site,omitempty"`
	Version      string `json:"version"`
	TZData       string `json:"tzdata,omitempty"` // The IANA release of the time zone data.
	FeatureLevel int    `json:"level"`            // The highest supported feature level.
	// The settings that should be equal on all witnesses.
	Settings map[string]string `json:"settings"`
	// The certificates that the witness presents.
	Certificates []CertificateExpiry `json:"certificates,omitempty"`
	// The listening ports that are not on loopback, such as tcp/8080.
	Sockets []string `json:"sockets,omitempty"`
	// The ports on which a configured alert receiver may listen on this machine.
	ReceiverPorts []string `json:"receiver_ports,omitempty"`
	// A fingerprint of the firewall rules, or "" if they are not readable.
	Firewall string `json:"firewall,omitempty"`
	// How often the disk has stalled since the witness started.
	DiskStalls       uint64               `json:"stalls,omitempty"`
	HardwareProblems []hw.HardwareProblem `json:"hardware_problems,omitempty"`
	// The clients that the witness rejected recently.
	RejectedClients []RejectedClient `json:"refused,omitempty"`
	// The credentials that the local files of the witness accept.
	LocalCredentials []LocalCredential `json:"local_credentials,omitempty"`
	// The wall clock of the witness when it sent the report.
	Time time.Time `json:"time"`
}

// LocalCredential is a key, user, group or network to which the local files of a witness grant
// access.
type LocalCredential struct {
	Name   string `json:"name"`
	Kind   string `json:"kind"`
	Grants string `json:"grants"`
}

// CertificateExpiry records when one certificate of a witness expires.
type CertificateExpiry struct {
	Name     string    `json:"name"` // The setting that names the certificate file.
	NotAfter time.Time `json:"not_after"`
}

// ReceivedReport is a report together with what the receiver measured while fetching it.
type ReceivedReport struct {
	WitnessReport
	ClockOffset       time.Duration // How far the sender's clock is ahead of the receiver's.
	OffsetUncertainty time.Duration // The maximum error of ClockOffset: half of the round-trip time.
	// Why there is no report. If Err is set, Node is the only other field that is set.
	Err string
}

// Difference is one difference between witnesses, or one problem of a single witness, such as an
// expiring certificate.
type Difference struct {
	ID        string   `json:"id" doc:"ID of the check that found the difference, such as drift.version"`
	Severe    bool     `json:"severe" doc:"true if the difference can affect a failover"`
	Witnesses []string `json:"witnesses" doc:"names of the witnesses that differ from the others"`
	Text      string   `json:"text" doc:"description of the difference"`

	NextSteps []api.Remedy `json:"next_steps" doc:"steps that resolve the difference"`
}

// These thresholds determine what is reported.
const (
	// maxClockOffset is small because certificates, signatures and audit records use the wall
	// clock.
	maxClockOffset = time.Second
	// expiryWarningPeriod is long because renewing a certificate manually takes days.
	expiryWarningPeriod = 14 * 24 * time.Hour
)

// IDUnreachable is the ID of the difference for a witness that sent no report.
const IDUnreachable = "drift.silent"

// Compare returns the differences between the witnesses and the problems of each witness, the
// severe ones first. now is the wall clock of the caller, against which certificates are checked.
func Compare(all []ReceivedReport, now time.Time) []Difference {
	var out []Difference
	add := func(f Difference) { out = append(out, f) }
	var reports []ReceivedReport
	for _, h := range all {
		if h.Err != "" {
			text := fmt.Sprintf(
				"cannot compare the settings of %s with the other witnesses. Details: %s", h.Node, h.Err,
			)
			steps := append(health.UnreachableWitnessSteps(h.Node), api.Remedy{
				Text: "an older version may be unable to report its settings. " +
					"If the witness is older than the others, upgrade it",
			})
			add(Difference{ID: IDUnreachable, Witnesses: []string{h.Node}, Text: text, NextSteps: steps})
			continue
		}
		reports = append(reports, h)
	}
	slices.SortFunc(reports, func(a, b ReceivedReport) int { return cmp.Compare(a.Node, b.Node) })

	upgrade := func([]string) []api.Remedy { return upgradeSteps(reports) }
	compareValues(reports, "drift.version", false, "the Quorate version",
		upgrade, func(r *WitnessReport) string { return r.Version }, add)
	updateZones := stepOnEachWitness("update the tzdata package, and then restart the witness:",
		"systemctl restart witnessd")
	compareValues(reports, "drift.version", false, "the version of the time zone data",
		updateZones, func(r *WitnessReport) string { return r.TZData }, add)
	compareSettings(reports, add)
	compareSockets(reports, add)
	listRules := stepOnEachWitness("compare the firewall rules with those of another witness:", "nft list ruleset")
	compareValues(reports, "drift.firewall", false, "the rule set of the firewall",
		listRules, func(r *WitnessReport) string { return r.Firewall }, add)

	for i := range reports {
		report := &reports[i]
		checkCertificates(report, now, add)
		checkClockOffset(report, add)
		reportHardwareProblems(report, add)
		reportRejectedClients(&report.WitnessReport, add)
		reportDiskStalls(report, add)
	}
	slices.SortStableFunc(out, func(a, b Difference) int { return cmp.Compare(severityRank(a), severityRank(b)) })
	return out
}

// reportHardwareProblems adds a difference for each hardware problem of one witness.
func reportHardwareProblems(report *ReceivedReport, add func(Difference)) {
	for _, problem := range report.HardwareProblems {
		add(Difference{
			ID:        "drift.hardware",
			Severe:    problem.Severe,
			Witnesses: []string{report.Node},
			Text:      report.Node + ": " + problem.Text,
			NextSteps: singleStep(problem.NextStep, report.Node, problem.Command),
		})
	}
}

// reportDiskStalls adds a severe difference if the disk of a witness has stalled since its start.
func reportDiskStalls(report *ReceivedReport, add func(Difference)) {
	if report.DiskStalls == 0 {
		return
	}
	add(Difference{
		ID:        "drift.disk",
		Severe:    true,
		Witnesses: []string{report.Node},
		Text: fmt.Sprintf("witness %s was temporarily disconnected, because its disk stalled. "+
			"Stalls since the witness started: %d", report.Node, report.DiskStalls),
		NextSteps: singleStep("check the kernel log, and replace the disk:", report.Node, "dmesg --level=err,warn"),
	})
}

// singleStep returns a list with one remediation step. A step without a command is a manual action,
// and names no host.
func singleStep(text, host, command string) []api.Remedy {
	if command == "" {
		host = ""
	}
	return []api.Remedy{{Text: text, Host: host, Command: command}}
}

// stepOnEachWitness returns a function that repeats one remediation step for each of the given
// witnesses.
func stepOnEachWitness(text, command string) func(nodes []string) []api.Remedy {
	return func(nodes []string) []api.Remedy {
		var out []api.Remedy
		for _, node := range nodes {
			out = append(out, singleStep(text, node, command)...)
		}
		return out
	}
}

// upgradeSteps returns the steps that complete an upgrade: one for each witness that runs an older
// version than the newest reported one.
func upgradeSteps(reports []ReceivedReport) []api.Remedy {
	newest := ""
	for i := range reports {
		if v := reports[i].Version; newest == "" || update.IsNewer(v, newest) {
			newest = v
		}
	}
	var out []api.Remedy
	for i := range reports {
		if update.IsNewer(newest, reports[i].Version) {
			out = append(out, api.Remedy{
				Text: "install " + newest + " on " + reports[i].Node +
					". New features stay disabled until all witnesses are upgraded. " +
					"After the installation, restart the witness:",
				Host:    reports[i].Node,
				Command: "systemctl restart witnessd",
			})
		}
	}
	if len(out) == 0 { // Development builds differ, but none of them is newer than another.
		return singleStep(
			"install the same version on all witnesses, because new features require all of them to be upgraded",
			"", "",
		)
	}
	return out
}

// severityRank returns a sort key that puts severe differences first.
func severityRank(f Difference) int {
	if f.Severe {
		return 0
	}
	return 1
}

// compareSettings compares every setting that at least one witness reports. A missing setting
// counts as the value "none".
func compareSettings(reports []ReceivedReport, add func(Difference)) {
	names := map[string]bool{}
	for i := range reports {
		for name := range reports[i].Settings {
			names[name] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		compareValues(reports, "drift.settings", true, "the setting "+name,
			stepOnEachWitness("set "+name+" in witnessd.yaml to the same value as on the other witnesses. "+
				"Then restart the witness:", "systemctl restart witnessd"),
			func(r *WitnessReport) string { return "`" + cmp.Or(r.Settings[name], "none") + "`" }, add)
	}
}

// compareValues adds one difference if value does not return the same string for all reports. The
// difference names the witnesses that lack the most common value, or all of them if there is a tie.
// An empty value is unknown and is ignored.
//
// subject describes the value in the text, and nextSteps returns the remediation for the named
// witnesses.
func compareValues(
	reports []ReceivedReport,
	id string,
	severe bool,
	subject string,
	nextSteps func(nodes []string) []api.Remedy,
	value func(*WitnessReport) string,
	add func(Difference),
) {
	witnessesByValue := map[string][]string{}
	for i := range reports {
		if v := value(&reports[i].WitnessReport); v != "" {
			witnessesByValue[v] = append(witnessesByValue[v], reports[i].Node)
		}
	}
	if len(witnessesByValue) < 2 {
		return
	}
	values := slices.Sorted(maps.Keys(witnessesByValue))
	// Put the most common value first.
	slices.SortStableFunc(values, func(a, b string) int {
		return cmp.Compare(len(witnessesByValue[b]), len(witnessesByValue[a]))
	})
	diff := Difference{ID: id, Severe: severe}
	var parts []string
	for i, v := range values {
		// If the two most common values tie, the witnesses with the first value differ too.
		if i > 0 || len(witnessesByValue[v]) == len(witnessesByValue[values[1]]) {
			diff.Witnesses = append(diff.Witnesses, witnessesByValue[v]...)
		}
		parts = append(parts, v+" on "+strings.Join(witnessesByValue[v], " and "))
	}
	diff.Text = subject + " differs between the witnesses. It is " + strings.Join(parts, ", ")
	slices.Sort(diff.Witnesses)
	diff.NextSteps = nextSteps(diff.Witnesses)
	add(diff)
}

// compareSockets adds one difference that lists the ports which are open on only some witnesses.
// Witnesses that report no ports are ignored, and so are the ports of alert receivers.
func compareSockets(reports []ReceivedReport, add func(Difference)) {
	witnessesByPort := map[string][]string{}
	isUnexplained := map[string]bool{}
	reporting := 0
	for i := range reports {
		if len(reports[i].Sockets) > 0 {
			reporting++
		}
		for _, s := range reports[i].Sockets {
			witnessesByPort[s] = append(witnessesByPort[s], reports[i].Node)
			if !slices.Contains(reports[i].ReceiverPorts, s) {
				isUnexplained[s] = true
			}
		}
	}
	diff := Difference{ID: "drift.sockets"}
	var parts []string
	for _, s := range slices.Sorted(maps.Keys(witnessesByPort)) {
		if isUnexplained[s] && len(witnessesByPort[s]) < reporting {
			parts = append(parts, s+" is open on "+strings.Join(witnessesByPort[s], " and ")+" only")
			diff.Witnesses = append(diff.Witnesses, witnessesByPort[s]...)
		}
	}
	if len(parts) == 0 {
		return
	}
	slices.Sort(diff.Witnesses)
	diff.Witnesses = slices.Compact(diff.Witnesses)
	diff.Text = "the witnesses have different open ports. Port " + strings.Join(parts, ". Port ")
	diff.NextSteps = stepOnEachWitness("if you do not need the service on the extra port, stop it or close the port. "+
		"To find the service:", "ss -lntup")(diff.Witnesses)
	add(diff)
}

// checkCertificates adds a difference for each certificate of a witness that has expired or expires
// within expiryWarningPeriod. The difference is severe if less than two days are left.
func checkCertificates(report *ReceivedReport, now time.Time, add func(Difference)) {
	for _, c := range report.Certificates {
		left := c.NotAfter.Sub(now)
		if left > expiryWarningPeriod {
			continue
		}
		diff := Difference{
			ID:        "drift.certificate",
			Severe:    left < expiryWarningPeriod/7,
			Witnesses: []string{report.Node},
			NextSteps: singleStep("replace the certificate file. The witness reloads it automatically. To verify:",
				report.Node, "witnessctl doctor"),
		}
		verb := "expires"
		if left <= 0 {
			verb = "expired"
		}
		diff.Text = fmt.Sprintf("the certificate %s of %s %s on %s",
			c.Name, report.Node, verb, c.NotAfter.Format(time.DateOnly))
		add(diff)
	}
}

// checkClockOffset adds a difference if the clock of a witness is off by more than maxClockOffset
// plus the uncertainty of the measurement.
func checkClockOffset(report *ReceivedReport, add func(Difference)) {
	if report.ClockOffset.Abs() <= maxClockOffset+report.OffsetUncertainty {
		return
	}
	direction := "ahead of"
	if report.ClockOffset < 0 {
		direction = "behind"
	}
	add(Difference{
		ID:        "drift.clock",
		Witnesses: []string{report.Node},
		Text: fmt.Sprintf("the clock of %s is %s %s the clock of the witness that ran this check",
			report.Node, report.ClockOffset.Abs().Round(100*time.Millisecond), direction),
		NextSteps: singleStep("synchronize the clock with chrony or systemd-timesyncd. "+
			"Certificates, signatures and the audit log depend on it:", report.Node, "timedatectl set-ntp true"),
	})
}
