package httpapi

import (
	"fmt"
	"slices"
	"strings"

	"quorate/witness"
	"quorate/witness/entry"
	"quorate/witness/health"
	"quorate/witness/member"
	"quorate/witness/pool"
	"quorate/witness/words"
	"quorate/witness/zone"
)

// dnsAttention says which names have lost targets, or are not written where they should be.
// It names most of them.
func dnsAttention(s *witness.State, most int) []Attention {
	var out []Attention
	down := func(t pool.TargetState) bool { return !t.Up }
	for _, p := range s.Pools() {
		if len(out) < most && slices.ContainsFunc(p.Targets, down) {
			out = append(out, Attention{DNS: under(poolRecord(p), p.Spec.Zone), Text: "pool " + p.Name + ": " + p.Why})
		}
	}
	for _, p := range s.Pools() {
		for i := range p.Overrides {
			if f := &p.Overrides[i]; len(out) < most && f.Expires == 0 {
				out = append(out, Attention{
					DNS: under(poolRecord(p), p.Spec.Zone), Text: fmt.Sprintf("pool %s: %s, until somebody takes it back, by %s: %s", p.Name, strings.TrimSpace(f.Target+" forced "+f.State), f.By, f.Reason),
					Do: []health.Remedy{{Text: "when that is over:", Run: back(p.Name, f)}},
				})
			}
		}
	}
	for _, f := range s.ExternalRecords() {
		if len(out) < most && !f.Done && f.Reason != "" {
			out = append(out, Attention{DNS: under(f.Spec.Record, f.Spec.Zone), Text: "it is not " + strings.Join(f.Values, ", ") + " yet where " + f.Spec.Provider + " serves it: " + f.Reason})
		}
	}
	for _, z := range s.Config.Zones {
		for _, w := range s.WrittenByKey(z.Name) {
			if text := w.Warning(); text != "" && len(out) < most {
				out = append(out, Attention{
					DNS: under("@", z.Name), Text: text,
					Do: []health.Remedy{{Text: "let its program delete what is old, or declare the records that stay; this shows the whole zone:", Run: "witnessctl dns show " + z.Name}},
				})
			}
		}
	}
	return out
}

func formerAddresses(s *witness.State, n NodeInfo) []member.FormerAddress {
	var present []string
	for _, m := range n.Members {
		present = append(present, m.Peer)
	}
	return s.FormerAddresses(present)
}

// nameServerAttention names the addresses that a witness has left and zones still give out. Others
// that are of no witness may be right: a router in front of one, or a secondary.
func nameServerAttention(s *witness.State, n NodeInfo) (out []Attention) {
	for _, f := range formerAddresses(s, n) {
		var zones []string
		for i := range s.Config.Zones {
			if z := &s.Config.Zones[i]; slices.ContainsFunc(z.NS, func(ns zone.NameServer) bool { return f.Is(ns.Address) }) {
				zones = append(zones, under("@", z.Name))
			}
		}
		if len(zones) == 0 {
			continue
		}
		text := "its `ns` names " + f.String() + ": resolvers that ask there wait in vain"
		if len(zones) > 1 {
			text += "; likewise in " + words.Count(len(zones)-1, "other zone")
		}
		out = append(out, Attention{DNS: zones[0], Text: text, Do: []health.Remedy{
			{Text: "name a present witness in your file, and in the glue at the parent zone; then", Run: "witnessctl apply -f quorate.yaml"},
		}})
	}
	return out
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
