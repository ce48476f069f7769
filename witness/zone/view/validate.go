package view

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/zone"
)

// Validate returns all errors in the zones, and in the records of zones, cluster members and pools.
// The configuration must have passed its own validation.
func Validate(cfg *witness.Config) []host.ValidationError {
	var errs []host.ValidationError
	for i := range cfg.Zones {
		z := &cfg.Zones[i]
		for _, err := range dnsfailover.CheckZone(convertZoneSpec(z)) {
			errs = append(errs, host.ValidationError{Path: fmt.Sprintf("zones[%d]", i), Msg: err.Error()})
		}
		if z.Records == "" {
			continue
		}
		path := fmt.Sprintf("zones[%d].records", i)
		records, found := parseStaticRecords(i, z)
		errs = append(errs, found...)
		for _, msg := range findClusterConflicts(cfg, z, records) {
			errs = append(errs, host.ValidationError{Path: path, Msg: msg})
		}
	}
	errs = append(errs, validateMemberRecords(cfg)...)
	return append(errs, validatePools(cfg)...)
}

// ValidateRecords returns only the errors in the static records. Unlike [Validate], it accepts a
// configuration that has other errors. This lets the errors in records be reported together with
// those other errors.
func ValidateRecords(cfg *witness.Config) []host.ValidationError {
	var errs []host.ValidationError
	for i := range cfg.Zones {
		if z := &cfg.Zones[i]; z.Name != "" && z.Records != "" {
			_, found := parseStaticRecords(i, z)
			errs = append(errs, found...)
		}
	}
	return errs
}

// parseStaticRecords parses the static records of a zone. i is the position of the zone in the
// configuration, for the paths of the errors.
func parseStaticRecords(i int, z *zone.ZoneSpec) ([]dnsfailover.RRset, []host.ValidationError) {
	records, found := dnsfailover.ParseRecords(convertZoneSpec(z), z.Records)
	var errs []host.ValidationError
	for _, f := range found {
		errs = append(errs, host.ValidationError{Path: fmt.Sprintf("zones[%d].records", i), Line: f.Line, Msg: f.Msg})
	}
	return records, errs
}

// validateMemberRecords returns all errors in the `dns_records` of cluster members.
func validateMemberRecords(cfg *witness.Config) []host.ValidationError {
	var errs []host.ValidationError
	for i := range cfg.Clusters {
		c := &cfg.Clusters[i]
		view := dnsfailover.ClusterView{Name: c.Name, Zone: c.Zone, NoService: witness.AllKinds.Prefix(c) == ""}
		for _, m := range c.Members {
			if len(m.DNSRecords) > 0 {
				view.Members = append(view.Members, dnsfailover.Target{Name: m.Name, Records: m.DNSRecords})
			}
		}
		if len(view.Members) == 0 {
			continue
		}
		path := fmt.Sprintf("clusters[%d]", i)
		if c.Zone == "" {
			errs = append(errs, host.ValidationError{
				Path: path,
				Msg: fmt.Sprintf("members of cluster %q have `dns_records`, but the cluster has no DNS zone. "+
					"Set `zone` for the cluster", c.Name),
			})
			continue
		}
		for _, err := range dnsfailover.CheckCluster(view) {
			errs = append(errs, host.ValidationError{Path: path, Msg: err.Error()})
		}
	}
	return errs
}

// findClusterConflicts returns a message for each static record that uses a name of a cluster, or
// that would hide such names by a delegation or a DNAME.
func findClusterConflicts(cfg *witness.Config, z *zone.ZoneSpec, records []dnsfailover.RRset) []string {
	var out []string
	candidatesFor := newConflictFinder(z, records)
	for i := range cfg.Clusters {
		c := &cfg.Clusters[i]
		for _, rs := range candidatesFor(c) {
			origin := strings.ToLower(c.Name) + "." + absoluteName(z.Name)
			switch {
			case strings.HasSuffix(rs.Name, "."+origin):
				out = append(out, fmt.Sprintf("%s: all DNS names under %s are reserved for cluster %s. "+
					"Use a different name for the record", rs.Name, origin, c.Name))
			case rs.Delegates(origin):
				out = append(out, fmt.Sprintf("%s: this record would hide the DNS names of cluster %s. A "+
					"delegation or DNAME sends all queries below its name elsewhere. Use a different name for the "+
					"record", rs.Name, c.Name))
			}
		}
	}
	return out
}

// newConflictFinder returns a function that finds the records of a zone that may conflict with the
// names of a cluster. It indexes the records by their label directly below the apex, so that a
// lookup does not scan all records.
func newConflictFinder(z *zone.ZoneSpec, records []dnsfailover.RRset) func(*cluster.ClusterSpec) []*dnsfailover.RRset {
	apex, recordsByLabel := absoluteName(z.Name), map[string][]*dnsfailover.RRset{}
	for i := range records {
		if rs := &records[i]; rs.Name != apex || rs.Delegates(apex) {
			name := strings.TrimSuffix(rs.Name, "."+apex)
			label := name[strings.LastIndexByte(name, '.')+1:] // The label is empty for the apex.
			recordsByLabel[label] = append(recordsByLabel[label], rs)
		}
	}
	return func(c *cluster.ClusterSpec) []*dnsfailover.RRset {
		found := slices.Concat(recordsByLabel[""],
			recordsByLabel[strings.ToLower(c.Name[strings.LastIndexByte(c.Name, '.')+1:])])
		if len(found) == 0 || c.Zone == "" || absoluteName(c.Zone) != apex {
			return nil
		}
		return found
	}
}

// FindZone returns the configured zone with the given name, or nil. It ignores case and a final
// dot.
func FindZone(cfg *witness.Config, name string) *zone.ZoneSpec {
	for i := range cfg.Zones {
		if absoluteName(cfg.Zones[i].Name) == absoluteName(name) {
			return &cfg.Zones[i]
		}
	}
	return nil
}

// Import converts the zone file of another name server into static records for a configured zone.
// The notes list the records that were left out. See dnsfailover.ImportZone.
func Import(z *zone.ZoneSpec, file string) (records string, notes, errs []dnsfailover.RecordError) {
	sets, notes, errs := dnsfailover.ImportZone(convertZoneSpec(z), file)
	return dnsfailover.FormatRecords(z.Name, sets), notes, errs
}

// Export returns the static records of a configured zone in the format that [Import] produces.
func Export(z *zone.ZoneSpec) string {
	sets, _ := dnsfailover.ParseRecords(convertZoneSpec(z), z.Records)
	return dnsfailover.FormatRecords(z.Name, sets)
}
