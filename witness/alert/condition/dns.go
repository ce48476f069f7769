package condition

import (
	"cmp"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/pool"
)

// ofDNS says which names have lost targets, or are not written where they should be.
func ofDNS(s *witness.State) (out []alert.Condition) {
	add := func(c alert.Condition, record, zone string) {
		c.DNS = under(record, zone)
		out = append(out, c)
	}
	for _, p := range s.Pools() {
		record := cmp.Or(p.Spec.Record, p.Name)
		if slices.ContainsFunc(p.Targets, func(t pool.TargetState) bool { return !t.Up }) {
			add(ofPool(s, p), record, p.Spec.Zone)
		}
		for i := range p.Overrides {
			if f := &p.Overrides[i]; f.Expires == 0 {
				c := alert.NewCondition(alert.PoolOverride, p.Name, "pool %s has a manual override with no expiry (%s). It was set by %s, who gave the reason %q", p.Name, strings.TrimSpace(f.Target+" forced "+f.State), f.By, f.Reason)
				add(with(c, api.Remedy{Text: "remove the override when it is no longer needed:", Command: back(p.Name, f)}), record, p.Spec.Zone)
			}
		}
	}
	for _, f := range s.ExternalRecords() {
		if !f.Written && f.Reason != "" {
			c := alert.NewCondition(alert.ExternalRecordFailing, f.Spec.Provider, "this DNS record has not been updated to %s at DNS provider %s. Cause: %s", strings.Join(f.Values, ", "), f.Spec.Provider, f.Reason)
			add(c, f.Spec.Record, f.Spec.Zone)
		}
	}
	for i := range s.Config.Zones {
		name := s.Config.Zones[i].Name
		for _, w := range s.DynamicRecordsByKey(name) {
			if text := w.QuotaWarning().String(); text != "" {
				do := api.Remedy{Text: "make the client that uses this DNS update key delete its obsolete records, " +
					"or move permanent records into the Quorate configuration. To see the records, run:", Command: "witnessctl dns show " + name}
				add(with(alert.NewCondition(alert.ZoneQuotaHigh, name, "%s", text), do), "@", name)
			}
		}
	}
	return out
}

// ofPool is for one that has a target down.
func ofPool(s *witness.State, p *pool.Pool) alert.Condition {
	up := slices.ContainsFunc(p.Targets, func(t pool.TargetState) bool { return t.Up })
	c := alert.NewCondition(textutil.Either(up, alert.PoolDegraded, alert.PoolDown), p.Name, "pool %s: %s", p.Name, p.Reason)
	for i := range p.Targets {
		if t := &p.Spec.Targets[i]; !p.Targets[i].Up {
			c.Causes = slices.Insert(c.Causes, 0, lostSite(siteOf(s, t.Host))...)
			if cluster, _, placed := s.MemberOn(t.Host); placed {
				c.Causes = append(c.Causes, alert.Subject(alert.Failover, cluster))
			}
		}
	}
	return c
}

// back is the command that takes an order of a person back.
func back(pool string, f *entry.Override) string {
	order := entry.OverrideClear
	if f.State == entry.OverrideHold {
		order = entry.OverrideRelease
	}
	return "witnessctl dns override " + strings.Join(strings.Fields(pool+" "+f.Target+" "+order), " ") + " --reason 'back to normal'"
}

// under returns the full name of a record in a zone.
func under(record, zone string) string {
	zone = strings.TrimSuffix(zone, ".")
	switch {
	case record == "@":
		return zone
	case strings.HasSuffix(record, "."):
		return strings.TrimSuffix(record, ".")
	}
	return record + "." + zone
}
