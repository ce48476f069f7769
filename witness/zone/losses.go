package zone

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/host"
)

// AddZoneRemovals adds the zones and records that would end with the next configuration.
func (s *Zones) AddZoneRemovals(l *host.LossCollector, now, next []ZoneSpec) {
	for i := range now {
		z := &now[i]
		at := slices.IndexFunc(next, func(n ZoneSpec) bool { return textutil.FQDN(n.Name) == textutil.FQDN(z.Name) })
		n := recordLines(z.Records)
		l.Kind, l.Name, l.CurrentState = "zone", strings.TrimSuffix(z.Name, "."), "the zone has "+textutil.FormatCount(n, "line")+" of static records"
		written := s.DynamicRecordsText(z.Name) != ""
		if written {
			l.CurrentState += ", has records from dynamic updates"
		}
		signed := slices.ContainsFunc(s.zoneKeys, func(k ZoneKey) bool { return k.Zone == textutil.FQDN(z.Name) })
		if signed {
			l.CurrentState += ", and is signed"
		}
		switch {
		case at < 0 && (n > 0 || written || signed):
			l.Add(host.LossNames, "the witnesses will stop serving zone %s", textutil.FQDN(z.Name))
		case at >= 0 && n > 0 && recordLines(next[at].Records) == 0:
			l.Add(host.LossNames, "all static records of the zone will be removed. Save them first with `witnessctl dns export %s`", z.Name)
		case at >= 0 && z.Records != next[at].Records:
			kept, _ := recordSets(z.Name, next[at].Records)
			_, gone := recordSets(z.Name, z.Records)
			if gone = slices.DeleteFunc(gone, func(set string) bool { return kept[set] }); len(gone) > 0 {
				l.Add(host.LossNames, "these records will be removed: %s", textutil.JoinFirst(gone, 5))
			}
		}
	}
}

// recordSets returns name and type of what static records answer, as "www A", each once and in
// the order of the text. It need not understand them: the DNS server has checked each.
func recordSets(zone, records string) (known map[string]bool, sets []string) {
	known = map[string]bool{}
	owner, depth, zone := "", 0, "."+strings.ToLower(textutil.FQDN(zone))
	for line := range strings.Lines(records) {
		var text string
		for i, part := range strings.Split(line, `"`) {
			if i%2 == 0 { // what is quoted may hold anything
				text += part
			}
		}
		text, _, _ = strings.Cut(text, ";")
		f, inside := strings.Fields(strings.ReplaceAll(text, "(", " ")), depth > 0
		depth += strings.Count(text, "(") - strings.Count(text, ")")
		if inside || len(f) == 0 || f[0][0] == '$' {
			continue
		}
		if text[0] != ' ' && text[0] != '\t' {
			owner, f = strings.TrimSuffix(strings.ToLower(f[0]), zone), f[1:]
			if "."+owner == zone {
				owner = "@"
			}
		}
		for len(f) > 0 && (f[0][0] >= '0' && f[0][0] <= '9' || strings.EqualFold(f[0], "IN")) { // TTL and class
			f = f[1:]
		}
		if len(f) > 0 {
			if set := owner + " " + strings.ToUpper(f[0]); !known[set] {
				known[set], sets = true, append(sets, set)
			}
		}
	}
	return known, sets
}

func recordLines(records string) int {
	n := 0
	for line := range strings.Lines(records) {
		if line = strings.TrimSpace(line); line != "" && line[0] != ';' {
			n++
		}
	}
	return n
}

// AddExternalRemovals adds the external records that nobody would look after any more.
func (s *Zones) AddExternalRemovals(l *host.LossCollector, next []ExternalSpec) {
	for name, f := range s.external.All() {
		if len(f.Values) == 0 || slices.ContainsFunc(next, func(n ExternalSpec) bool { return n.Name == name }) {
			continue
		}
		l.Kind, l.Name, l.CurrentState = "external_record", name, "the record points to "+strings.Join(f.Values, ", ")
		l.Add(host.LossNames, "the record will keep its current value and will no longer be updated when %s fails over", f.Spec.Cluster+f.Spec.Pool)
	}
}
