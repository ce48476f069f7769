package condition

import (
	"cmp"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/pool"
)

// dnsConditions returns the conditions for DNS pools that have a target down or an override without
// expiry, for external records that could not be written, and for update keys that are near their
// quota.
func dnsConditions(s *witness.State) (out []alert.Condition) {
	add := func(c alert.Condition, record, zone string) {
		c.DNS = fullRecordName(record, zone)
		out = append(out, c)
	}
	for _, p := range s.Pools() {
		record := cmp.Or(p.Spec.Record, p.Name)
		if slices.ContainsFunc(p.Targets, func(t pool.TargetState) bool { return !t.Up }) {
			add(poolCondition(s, p), record, p.Spec.Zone)
		}
		for i := range p.Overrides {
			if f := &p.Overrides[i]; f.Expires == 0 {
				c := alert.NewCondition(alert.PoolOverride, p.Name,
					"DNS pool %s has a manual override with no expiry. Until you remove the override, %s. The "+
						"override was set by %s, who gave the reason %q",
					p.Name, describeOverride(f), f.By, f.Reason)
				add(withSteps(c, api.Remedy{
					Text:    "remove the override when it is no longer needed:",
					Command: removeOverrideCommand(p.Name, f),
				}), record, p.Spec.Zone)
			}
		}
	}
	for _, f := range s.ExternalRecords() {
		if !f.Written && f.Reason != "" {
			c := alert.NewCondition(alert.ExternalRecordFailing, f.Spec.Provider,
				"the DNS record is out of date. It could not be set to %s at DNS provider %s. Cause: %s",
				strings.Join(f.Values, ", "), f.Spec.Provider, f.Reason)
			add(c, f.Spec.Record, f.Spec.Zone)
		}
	}
	for i := range s.Config.Zones {
		name := s.Config.Zones[i].Name
		for _, w := range s.DynamicRecordsByKey(name) {
			if text := w.QuotaWarning().String(); text != "" {
				remedy := api.Remedy{
					Text: "delete obsolete records that were added with this TSIG key, for example with nsupdate. " +
						"Alternatively, move permanent records into the Quorate configuration. To see the records, " +
						"run:",
					Command: "witnessctl dns show " + name,
				}
				add(withSteps(alert.NewCondition(alert.ZoneQuotaHigh, name, "%s", text), remedy), "@", name)
			}
		}
	}
	return out
}

// describeOverride returns the effect of an override on its pool, as a clause.
func describeOverride(override *entry.Override) string {
	switch override.State {
	case entry.OverrideHold:
		return "the pool's DNS responses are frozen"
	case entry.OverridePrepare:
		return "the pool's TTL is lowered"
	case entry.OverridePrimary:
		return "DNS prefers target " + override.Target
	}
	return "target " + override.Target + " is treated as " + override.State
}

// poolCondition returns the condition for a pool in which at least one target is down. Its possible
// causes are the sites and the clusters of those targets.
func poolCondition(s *witness.State, p *pool.Pool) alert.Condition {
	kind := alert.PoolDown
	if slices.ContainsFunc(p.Targets, func(t pool.TargetState) bool { return t.Up }) {
		kind = alert.PoolDegraded
	}
	c := alert.NewCondition(kind, p.Name, "pool %s: %s", p.Name, p.Reason)
	for i := range p.Targets {
		if t := &p.Spec.Targets[i]; !p.Targets[i].Up {
			c.Causes = slices.Insert(c.Causes, 0, siteDownCauses(siteOf(s, t.Host))...)
			if cluster, _, placed := s.MemberOn(t.Host); placed {
				c.Causes = append(c.Causes, alert.Subject(alert.Failover, cluster))
			}
		}
	}
	return c
}

// removeOverrideCommand returns the witnessctl command that removes an operator's override from a
// pool.
func removeOverrideCommand(pool string, override *entry.Override) string {
	action := entry.OverrideClear
	if override.State == entry.OverrideHold {
		action = entry.OverrideRelease
	}
	return "witnessctl dns override " + strings.Join(strings.Fields(pool+" "+override.Target+" "+action), " ") +
		" --reason 'back to normal'"
}

// fullRecordName returns the full name of a record in a zone, without the trailing dot. The record
// "@" is the zone itself, and a record that ends with a dot is already absolute.
func fullRecordName(record, zone string) string {
	zone = strings.TrimSuffix(zone, ".")
	switch {
	case record == "@":
		return zone
	case strings.HasSuffix(record, "."):
		return strings.TrimSuffix(record, ".")
	}
	return record + "." + zone
}
