package condition

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/zone"
)

// witnessesSubject is the subject that all failures of witnesses share. They form one alert,
// because a flapping link makes first one witness and then another appear down.
var witnessesSubject = alert.Subject(alert.WitnessDown, "")

// kindByImpairment maps the cause of a witness's impairment to the kind of its condition.
var kindByImpairment = map[string]string{
	health.ImpairedDiskFull: alert.WitnessDisk, health.ImpairedDiskError: alert.WitnessDisk,
	health.ImpairedRolledBack: alert.WitnessRolledBack, health.ImpairedWiped: alert.WitnessWiped,
	health.ImpairedMovedOrCopied: alert.WitnessMoved,
	health.ImpairedDiverged:      alert.WitnessDiverged, health.ImpairedDisputed: alert.WitnessDiverged,
}

// witnessConditions returns the conditions of the witness cluster: witnesses that are down or
// impaired, unfinished membership changes, a lost quorum, and risks in the number and placement of
// the voters.
//
// If the witness cluster as a whole is unhealthy, one condition describes it, and the failed
// witnesses get none of their own.
func witnessConditions(v witness.View, o *Observed) (out []alert.Condition) {
	s, witnessHealth := v.State, v.WitnessHealth()
	// kind and causes collect the failures of voters, for the condition of the whole witness
	// cluster.
	var kind string
	var causes []string
	for _, info := range o.Witnesses {
		var c alert.Condition
		switch {
		case s.WitnessRemovalIndex(info.Name) != 0:
			c = withSteps(alert.NewCondition(alert.MembershipChangePending, info.Name,
				"the removal of this witness has not finished"),
				api.Remedy{
					Text:    "finish the removal:",
					Command: "witnessctl witness remove " + info.Name + " --reason 'finish the removal'",
				})
		case !info.IsHealthy():
			c = unhealthyWitnessCondition(v, info)
			if !witnessHealth.Status.OK() {
				if info.Voter {
					// A specific kind takes precedence over WitnessDown.
					if kind == "" || c.Kind != alert.WitnessDown {
						kind = c.Kind
					}
					causes = append(causes, c.Causes...)
				}
				continue
			}
		case !info.Voter && witnessHealth.Status.OK():
			c = withSteps(alert.NewCondition(alert.MembershipChangePending, info.Name,
				"the witness is not a voter yet, so it does not count toward the quorum"),
				health.PromoteWitnessStep(info.Name))
		default:
			continue
		}
		c.Witness = info.Name
		out = append(out, c)
	}
	switch n := len(v.Voters); {
	case v.NoQuorumFor > 0:
		c := healthCondition(alert.NoQuorum, "", &witnessHealth)
		c.SuppressedBy = drillSuppressionReason(v)
		out = slices.Insert(out, 0, c)
	case !witnessHealth.Status.OK():
		c := healthCondition(cmp.Or(kind, alert.WitnessCount), "", &witnessHealth)
		c.Causes = causes
		c.SuppressedBy = drillSuppressionReason(v)
		// There is still a Raft leader to report this, but probably not for long.
		if witnessHealth.Status == health.Down && kind != "" {
			c.Severity = alert.Critical
		}
		out = slices.Insert(out, 0, c)
	case n%2 == 0:
		out = append(out, withSteps(alert.NewCondition(alert.WitnessCount, "",
			"the number of voting witnesses is even. %d witnesses tolerate no more failures than %d would",
			n, n-1), api.Remedy{
			Text: "add or remove one witness to get an odd number",
		}))
	}
	if v.Starvation.Any() {
		overload := alert.NewCondition(alert.WitnessCPUStarved, "", "%s", v.Starvation.Describe())
		out = append(out, withSteps(overload, host.StarvationStep))
	}
	for _, risk := range membership.VoterPlacementRisks(o.Witnesses, s.PlacedWitnesses(), o.HeartbeatTimeout) {
		// A fatal risk is a resource that several voters share, and whose failure would cause a
		// loss of quorum.
		if risk.Fatal {
			out = append(out, alert.NewCondition(alert.WitnessPlacement, risk.Kind+"/"+risk.Name, "%s", risk.Text))
		}
	}
	return out
}

// unhealthyWitnessCondition returns the condition for a witness that is impaired or unreachable.
func unhealthyWitnessCondition(v witness.View, info membership.WitnessInfo) alert.Condition {
	c := alert.NewCondition(alert.WitnessDown, "", "this witness is unreachable from the other witnesses")
	c.NextSteps = health.UnreachableWitnessSteps(info.Name)
	if impairment := info.Impaired; impairment != nil {
		kind := cmp.Or(kindByImpairment[impairment.Cause], alert.WitnessDown)
		c = alert.NewCondition(kind, "", "%s", impairment.Reason)
		c.NextSteps = impairment.NextSteps()
	}
	c.Site = info.EffectiveSite(v.State.Config.Witnesses)
	c.SuppressedBy = drillSuppressionReason(v)
	c.Causes = siteDownCauses(c.Site)
	return c
}

// drillSuppressionReason returns the text for [alert.Condition.SuppressedBy] if a running drill
// simulates the loss of a witness and no other witness is unavailable. Otherwise it returns "".
func drillSuppressionReason(v witness.View) string {
	running := v.State.Drills.Running
	if running == nil || running.Kind != drill.KindWitnessLoss {
		return ""
	}
	hasOtherFailure := slices.ContainsFunc(v.Voters, func(name string) bool {
		available, _ := v.Availability(name)
		return !available && name != running.Subject
	})
	if v.NoQuorumFor > 0 {
		// Only the witness that the drill isolates is expected to lose quorum. While it is
		// isolated, it cannot learn that the drill is over, so the drill's timeout limits the
		// suppression.
		spec := v.State.Config.Drill(running.Drill)
		hasOtherFailure = v.Self() != running.Subject || spec == nil || v.NoQuorumFor > spec.EffectiveTimeout()
	}
	if hasOtherFailure {
		return ""
	}
	return "drill " + running.Drill + " is running"
}

// formerAddressReminderTime is how long operators are reminded to update the configuration files of
// clients, which no witness can read.
const formerAddressReminderTime = 24 * time.Hour

// formerAddressConditions returns the conditions for addresses that a witness no longer has, but
// that clients or DNS zones may still use. Only former addresses are reported: another address in a
// zone may rightly belong to a router in front of a witness, or to a secondary name server.
func formerAddressConditions(s *witness.State, o *Observed, wall time.Time) (out []alert.Condition) {
	for _, former := range s.FormerAddresses(membership.PeerAddresses(o.Witnesses)) {
		isRecent := wall.Sub(time.UnixMilli(former.ChangedAt)) < formerAddressReminderTime
		// Reverted means that the witness returned to its previous address within an hour.
		if len(s.Config.Clusters) > 0 && !former.Reverted && isRecent {
			out = append(out, withSteps(alert.NewCondition(alert.StaleWitnessAddress, former.Peer,
				"a witness address is no longer in use. Clients may still be configured with %s",
				former), api.Remedy{
				Text: "remove the old witness address from all clients. Check `etcd3.hosts` in Patroni, " +
					"the quorum device's `host` in corosync.conf, the server lists of witness-agent and " +
					"fence_witness, and any DNS forwarders. Quorate cannot see these settings, " +
					"so it shows this reminder for one day even if you have updated them",
			}))
		}
		var zones []string
		usesFormerAddress := func(ns zone.NameServer) bool { return former.MatchesHost(ns.Address) }
		for i := range s.Config.Zones {
			if z := &s.Config.Zones[i]; slices.ContainsFunc(z.NS, usesFormerAddress) {
				zones = append(zones, fullRecordName("@", z.Name))
			}
		}
		if len(zones) == 0 {
			continue
		}
		c := withSteps(alert.NewCondition(alert.StaleNameServer, former.Peer,
			"DNS queries to an old witness address time out. The zone's `ns` setting still lists %s", former),
			api.Remedy{
				Text: "replace the old address in the zone's `ns` setting and in the parent zone's glue records. " +
					"Then apply the configuration:",
				Command: "witnessctl apply -f quorate.yaml",
			})
		c.DNS = zones[0]
		if len(zones) > 1 {
			c.Text += ". The same applies to " + textutil.FormatCount(len(zones)-1, "other zone")
		}
		out = append(out, c)
	}
	return out
}

// securityConditions returns the conditions for disabled access control, failing audit log
// collectors and expiring certificates.
func securityConditions(s *witness.State, o *Observed) (out []alert.Condition) {
	if o.SupportsAuth && s.Index > 0 && !s.HasPrincipals() {
		out = append(out, withSteps(alert.NewCondition(alert.AccessControlDisabled, "",
			"access control is disabled. Anyone who can reach an unencrypted port has full access"),
			api.Remedy{
				Text: "create the first administrator. " +
					"The command prints a token, and all clients must authenticate from then on:",
				Command: `witnessctl access grant "$USER" admin --reason 'first administrator'`,
			}))
	}
	for _, text := range s.CollectorWarnings() {
		out = append(out, alert.NewCondition(alert.AuditLogFailing, "collectors", "%s", text))
	}
	for _, c := range s.Certificates() {
		// WarningDays is 0 until a warning about the expiry has been issued.
		if c.WarningDays == 0 {
			continue
		}
		name := c.Kind + "/" + c.Name
		if c.Kind == "witness" {
			name = witnessCertificatesName
		}
		expiring := alert.NewCondition(alert.CertificateExpiring, name, "%s", c.ExpiryMessage())
		out = append(out, withSteps(expiring, c.RenewalRemedies()...))
	}
	return out
}
