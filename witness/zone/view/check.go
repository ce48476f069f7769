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

// Validate returns every fault of all zones, and in the records of zones and pools. The
// configuration must be valid in itself.
func Validate(cfg *witness.Config) []host.ValidationError {
	var faults []host.ValidationError
	for i := range cfg.Zones {
		z := &cfg.Zones[i]
		for _, err := range dnsfailover.CheckZone(spec(z)) {
			faults = append(faults, host.ValidationError{Path: fmt.Sprintf("zones[%d]", i), Msg: err.Error()})
		}
		if z.Records == "" {
			continue
		}
		path := fmt.Sprintf("zones[%d].records", i)
		records, found := readRecords(i, z)
		faults = append(faults, found...)
		for _, msg := range taken(cfg, z, records) {
			faults = append(faults, host.ValidationError{Path: path, Msg: msg})
		}
	}
	return append(append(faults, checkMembers(cfg)...), checkPools(cfg)...)
}

// ValidateRecords returns the faults in the static records alone, of a configuration that may have
// others.
func ValidateRecords(cfg *witness.Config) []host.ValidationError {
	var faults []host.ValidationError
	for i := range cfg.Zones {
		if z := &cfg.Zones[i]; z.Name != "" && z.Records != "" {
			_, found := readRecords(i, z)
			faults = append(faults, found...)
		}
	}
	return faults
}

func readRecords(i int, z *zone.ZoneSpec) ([]dnsfailover.RRset, []host.ValidationError) {
	records, found := dnsfailover.ParseRecords(spec(z), z.Records)
	var faults []host.ValidationError
	for _, f := range found {
		faults = append(faults, host.ValidationError{Path: fmt.Sprintf("zones[%d].records", i), Line: f.Line, Msg: f.Msg})
	}
	return records, faults
}

// checkMembers returns every fault in the records that members of clusters have of their own.
func checkMembers(cfg *witness.Config) []host.ValidationError {
	var faults []host.ValidationError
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
			faults = append(faults, host.ValidationError{Path: path, Msg: fmt.Sprintf("members of cluster %q have `dns_records`, but the cluster has no DNS zone. Set `zone` for the cluster", c.Name)})
			continue
		}
		for _, err := range dnsfailover.CheckCluster(view) {
			faults = append(faults, host.ValidationError{Path: path, Msg: err.Error()})
		}
	}
	return faults
}

// taken says which static records stand where the names of a cluster are, or give them away.
func taken(cfg *witness.Config, z *zone.ZoneSpec, records []dnsfailover.RRset) []string {
	var out []string
	near := byLabel(z, records)
	for i := range cfg.Clusters {
		c := &cfg.Clusters[i]
		for _, rs := range near(c) {
			origin := strings.ToLower(c.Name) + "." + absolute(z.Name)
			switch {
			case strings.HasSuffix(rs.Name, "."+origin):
				out = append(out, fmt.Sprintf("%s: the names below %s belong to cluster %s. Use a different name for the record", rs.Name, origin, c.Name))
			case rs.Delegates(origin):
				out = append(out, fmt.Sprintf("%s: this delegation or DNAME would hide the DNS names of cluster %s. Use a different name for the record", rs.Name, c.Name))
			}
		}
	}
	return out
}

// byLabel returns a function that finds the records of a zone which may be in the way of a cluster, without looking at all.
func byLabel(z *zone.ZoneSpec, records []dnsfailover.RRset) func(*cluster.ClusterSpec) []*dnsfailover.RRset {
	apex, at := absolute(z.Name), map[string][]*dnsfailover.RRset{}
	for i := range records {
		if rs := &records[i]; rs.Name != apex || rs.Delegates(apex) {
			name := strings.TrimSuffix(rs.Name, "."+apex)
			label := name[strings.LastIndexByte(name, '.')+1:] // "" of the apex
			at[label] = append(at[label], rs)
		}
	}
	return func(c *cluster.ClusterSpec) []*dnsfailover.RRset {
		found := slices.Concat(at[""], at[strings.ToLower(c.Name[strings.LastIndexByte(c.Name, '.')+1:])])
		if len(found) == 0 || c.Zone == "" || absolute(c.Zone) != apex {
			return nil
		}
		return found
	}
}

// FindZone returns the declared zone called name, or nil.
func FindZone(cfg *witness.Config, name string) *zone.ZoneSpec {
	for i := range cfg.Zones {
		if absolute(cfg.Zones[i].Name) == absolute(name) {
			return &cfg.Zones[i]
		}
	}
	return nil
}

// Import reads a zone file of another name server into the static records of a declared
// zone. What is left out of it is noted; see dnsfailover.ImportZone.
func Import(z *zone.ZoneSpec, file string) (records string, notes, faults []dnsfailover.RecordError) {
	sets, notes, faults := dnsfailover.ImportZone(spec(z), file)
	return dnsfailover.FormatRecords(z.Name, sets), notes, faults
}

// Export returns the static records of a declared zone as Import writes them.
func Export(z *zone.ZoneSpec) string {
	sets, _ := dnsfailover.ParseRecords(spec(z), z.Records)
	return dnsfailover.FormatRecords(z.Name, sets)
}
