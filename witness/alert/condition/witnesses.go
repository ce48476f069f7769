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
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/zone"
)

// theWitnesses is the one subject of all that keeps witnesses from their part: a link that flaps blames now one, now another.
var theWitnesses = alert.Subject(alert.WitnessDown, "")

var kindOfImpairment = map[string]string{
	health.ImpairedDiskFull: alert.WitnessDisk, health.ImpairedDiskError: alert.WitnessDisk,
	health.ImpairedRolledBack: alert.WitnessRolledBack, health.ImpairedWiped: alert.WitnessWiped,
	health.ImpairedMovedOrCopied: alert.WitnessMoved,
	health.ImpairedDiverged:      alert.WitnessDiverged, health.ImpairedDisputed: alert.WitnessDiverged,
}

// ofWitnesses has what a person should know of the witnesses together.
func ofWitnesses(v witness.View, o *Observed) (out []alert.Condition) {
	s, h := v.State, v.WitnessHealth()
	kind, causes := "", []string(nil)
	for _, m := range o.Witnesses {
		var c alert.Condition
		switch {
		case s.WitnessRemovalIndex(m.Name) != 0:
			c = with(alert.NewCondition(alert.MembershipChangePending, m.Name, "the removal of this witness has not finished"),
				api.Remedy{Text: "finish the removal:", Command: "witnessctl witness remove " + m.Name + " --reason 'finish the removal'"})
		case !m.IsHealthy():
			c = with(alert.NewCondition(alert.WitnessDown, "", "this witness is unreachable from the other witnesses"), health.UnreachableWitnessSteps(m.Name)...)
			if i := m.Impaired; i != nil {
				c = with(alert.NewCondition(cmp.Or(kindOfImpairment[i.Cause], alert.WitnessDown), "", "%s", i.Reason), i.NextSteps()...)
			}
			c.Site, c.SuppressedBy = m.EffectiveSite(s.Config.Witnesses), practised(v)
			if c.Causes = lostSite(c.Site); !h.Status.OK() { // it is told of as the reason
				if m.Voter {
					kind, causes = textutil.Either(c.Kind == alert.WitnessDown, cmp.Or(kind, c.Kind), c.Kind), append(causes, c.Causes...)
				}
				continue
			}
		case !m.Voter && h.Status.OK():
			c = with(alert.NewCondition(alert.MembershipChangePending, m.Name, "this witness has joined but is not a voter, so it does not count toward the quorum"), health.PromoteWitnessStep(m.Name))
		default:
			continue
		}
		c.Witness = m.Name
		out = append(out, c)
	}
	switch n := len(v.Voters); {
	case v.NoQuorumFor > 0:
		c := ofHealth(alert.NoQuorum, "", &h)
		c.SuppressedBy = practised(v)
		out = slices.Insert(out, 0, c)
	case !h.Status.OK():
		c := ofHealth(cmp.Or(kind, alert.WitnessCount), "", &h)
		c.Causes, c.SuppressedBy = causes, practised(v)
		if h.Status == health.Down && kind != "" { // a leader is left to say so, but hardly for long
			c.Severity = alert.Critical
		}
		out = slices.Insert(out, 0, c)
	case n%2 == 0:
		out = append(out, with(alert.NewCondition(alert.WitnessCount, "", "%d voting witnesses tolerate no more failures than %d", n, n-1), api.Remedy{Text: "add or remove one witness to get an odd number"}))
	}
	for _, r := range membership.VoterPlacementRisks(o.Witnesses, s.Config.Witnesses, o.HeartbeatTimeout) {
		if r.Fatal {
			out = append(out, alert.NewCondition(alert.WitnessPlacement, r.Kind+"/"+r.Name, "%s", r.Text))
		}
	}
	return out
}

// practised names the drill for which a witness is away, if no other is; else "".
func practised(v witness.View) string {
	run := v.State.Drills.Running
	if run == nil || run.Kind != drill.KindWitnessLoss {
		return ""
	}
	other := slices.ContainsFunc(v.Voters, func(w string) bool { able, _ := v.Availability(w); return !able && w != run.Subject })
	if v.NoQuorumFor > 0 { // whoever stays away does not learn that the drill is over
		spec := v.State.Config.Drill(run.Drill)
		other = v.Self() != run.Subject || spec == nil || v.NoQuorumFor > spec.EffectiveTimeout()
	}
	return textutil.Either(other, "", "drill "+run.Drill+" is running")
}

// remindFor is how long files are recalled that no witness can read.
const remindFor = 24 * time.Hour

// ofFormer names the addresses that a witness has left, and that others may still use. An address in a zone that is of no witness
// may be right: a router in front of one, or a secondary.
func ofFormer(s *witness.State, o *Observed, wall time.Time) (out []alert.Condition) {
	for _, f := range s.FormerAddresses(membership.PeerAddresses(o.Witnesses)) {
		if len(s.Config.Clusters) > 0 && !f.Reverted && wall.Sub(time.UnixMilli(f.ChangedAt)) < remindFor {
			out = append(out, with(alert.NewCondition(alert.StaleWitnessAddress, f.Peer, "clients may still be configured to use %s", f), api.Remedy{
				Text: "remove the old witness address from `etcd3.hosts` in Patroni, the quorum device's `host` in corosync.conf, " +
					"the server lists of witness-agent and fence_witness, and any DNS forwarders. " +
					"Quorate cannot read these files, so it shows this reminder for one day",
			}))
		}
		var zones []string
		for i := range s.Config.Zones {
			if z := &s.Config.Zones[i]; slices.ContainsFunc(z.NS, func(ns zone.NameServer) bool { return f.MatchesHost(ns.Address) }) {
				zones = append(zones, under("@", z.Name))
			}
		}
		if len(zones) == 0 {
			continue
		}
		c := with(alert.NewCondition(alert.StaleNameServer, f.Peer, "the zone's `ns` setting still lists %s. DNS queries to the old address time out", f),
			api.Remedy{Text: "replace the old address in the zone's `ns` setting and in the parent zone's glue records. " +
				"Then apply the configuration:", Command: "witnessctl apply -f quorate.yaml"})
		if c.DNS = zones[0]; len(zones) > 1 {
			c.Text += ". The same applies to " + textutil.FormatCount(len(zones)-1, "other zone")
		}
		out = append(out, c)
	}
	return out
}

// ofRecords has what the state says of access, collectors and certificates.
func ofRecords(s *witness.State, o *Observed) (out []alert.Condition) {
	if o.SupportsAuth && s.Index > 0 && !s.HasPrincipals() {
		out = append(out, with(alert.NewCondition(alert.AccessControlDisabled, "", "access control is disabled. Anyone who can reach an unencrypted port has full access"),
			api.Remedy{Text: "create the first administrator. The command prints a token, and all clients must authenticate from then on:", Command: `witnessctl access grant "$USER" admin --reason 'first administrator'`}))
	}
	for _, text := range s.CollectorWarnings() {
		out = append(out, alert.NewCondition(alert.AuditLogFailing, "collectors", "%s", text))
	}
	for _, c := range s.Certificates() {
		if c.WarningDays != 0 {
			out = append(out, with(alert.NewCondition(alert.CertificateExpiring, textutil.Either(c.Kind == "witness", ownCertificates, c.Kind+"/"+c.Name), "%s", c.ExpiryMessage()), c.RenewalRemedies()...))
		}
	}
	return out
}
