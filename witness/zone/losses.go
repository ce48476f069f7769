package zone

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/host"
)

// AddZoneRemovals reports to losses the zones and static records that would no longer be served if
// the configuration next replaced current. An operator must confirm such losses. An empty, unsigned
// zone and a changed record value are not losses.
func (s *Zones) AddZoneRemovals(losses *host.LossCollector, current, next []ZoneSpec) {
	for i := range current {
		z := &current[i]
		at := slices.IndexFunc(next, func(n ZoneSpec) bool { return textutil.FQDN(n.Name) == textutil.FQDN(z.Name) })
		staticLines := countRecordLines(z.Records)
		losses.Kind = "zone"
		losses.Name = strings.TrimSuffix(z.Name, ".")
		losses.CurrentState = "it has " + textutil.FormatCount(staticLines, "line") + " of static records"
		hasDynamicRecords := s.DynamicRecordsText(z.Name) != ""
		if hasDynamicRecords {
			losses.CurrentState += " plus dynamic records"
		}
		signed := slices.ContainsFunc(s.zoneKeys, func(k ZoneKey) bool { return k.Zone == textutil.FQDN(z.Name) })
		if signed {
			losses.CurrentState += ", and is signed"
		}
		hasContent := staticLines > 0 || hasDynamicRecords || signed
		switch {
		case at < 0 && hasContent:
			losses.Add(host.LossNames, "the witnesses will stop serving zone %s", displayName(textutil.FQDN(z.Name)))
		case at >= 0 && staticLines > 0 && countRecordLines(next[at].Records) == 0:
			losses.Add(host.LossNames,
				"all static records of the zone will be removed. Save them first with `witnessctl dns export %s`",
				z.Name)
		case at >= 0 && z.Records != next[at].Records:
			kept, _ := listRecordSets(z.Name, next[at].Records)
			_, gone := listRecordSets(z.Name, z.Records)
			if gone = slices.DeleteFunc(gone, func(set string) bool { return kept[set] }); len(gone) > 0 {
				losses.Add(host.LossNames, "these records will be removed: %s", textutil.JoinFirst(gone, 5))
			}
		}
	}
}

// listRecordSets returns the name and type of each record set in zone file text, such as "www A".
// known is a lookup table, and sets has each entry once, in the order of the text. The parsing is
// rough, because the DNS server has already validated the records.
func listRecordSets(zone, records string) (known map[string]bool, sets []string) {
	known = map[string]bool{}
	owner := ""
	depth := 0 // This counts the open parentheses, which continue a record on the next line.
	zone = "." + strings.ToLower(textutil.FQDN(zone))
	for line := range strings.Lines(records) {
		var text string
		for i, part := range strings.Split(line, `"`) {
			if i%2 == 0 { // Quoted text is skipped, because it may contain any character.
				text += part
			}
		}
		text, _, _ = strings.Cut(text, ";")
		fields := strings.Fields(strings.ReplaceAll(text, "(", " "))
		isContinuation := depth > 0
		depth += strings.Count(text, "(") - strings.Count(text, ")")
		if isContinuation || len(fields) == 0 || fields[0][0] == '$' {
			continue
		}
		if text[0] != ' ' && text[0] != '\t' { // An indented line keeps the previous owner.
			owner = strings.TrimSuffix(strings.ToLower(fields[0]), zone)
			fields = fields[1:]
			if "."+owner == zone {
				owner = "@"
			}
		}
		for len(fields) > 0 && isTTLOrClass(fields[0]) {
			fields = fields[1:]
		}
		if len(fields) > 0 {
			if set := owner + " " + strings.ToUpper(fields[0]); !known[set] {
				known[set] = true
				sets = append(sets, set)
			}
		}
	}
	return known, sets
}

// isTTLOrClass reports whether a non-empty field of a record is a TTL or the class IN.
func isTTLOrClass(field string) bool {
	startsWithDigit := field[0] >= '0' && field[0] <= '9'
	return startsWithDigit || strings.EqualFold(field, "IN")
}

// countRecordLines counts the lines of zone file text that are neither blank nor comments.
func countRecordLines(records string) int {
	n := 0
	for line := range strings.Lines(records) {
		if line = strings.TrimSpace(line); line != "" && line[0] != ';' {
			n++
		}
	}
	return n
}

// AddExternalRemovals reports to losses the external records that have addresses and are missing
// from next. Such a record would stay at its provider, but would no longer follow a failover.
func (s *Zones) AddExternalRemovals(losses *host.LossCollector, next []ExternalSpec) {
	for name, record := range s.external.All() {
		if len(record.Values) == 0 || slices.ContainsFunc(next, func(n ExternalSpec) bool { return n.Name == name }) {
			continue
		}
		losses.Kind = "external_record"
		losses.Name = name
		losses.CurrentState = "the record points to " + strings.Join(record.Values, ", ")
		losses.Add(host.LossNames,
			"the record will keep its current value and will no longer be updated when %s fails over",
			record.Spec.Cluster+record.Spec.Pool)
	}
}
