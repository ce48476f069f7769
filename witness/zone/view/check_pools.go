package view

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/zone"
)

// checkPools returns every fault in the records of pools, and names that two things claim. Thousands of pools
// may stand beside thousands of records: each zone is read once.
func checkPools(cfg *witness.Config) []host.ValidationError {
	var faults []host.ValidationError
	clusters, owners := map[string]string{}, map[string]string{}
	for i := range cfg.Zones {
		z := &cfg.Zones[i]
		zone := spec(z)
		zone.Records, _ = dnsfailover.ParseRecords(zone, z.Records)
		faults = append(faults, poolFaults(cfg, z, zone)...)
	}
	for _, c := range cfg.Clusters {
		if c.Zone != "" {
			clusters[strings.ToLower(c.Name)+"."+absolute(c.Zone)] = c.Name
		}
	}
	for i := range cfg.Pools {
		p := &cfg.Pools[i]
		view := poolSpec(cfg, p, func(string) bool { return false })
		path := fmt.Sprintf("pools[%d].record", i)
		for _, name := range view.Names() {
			if other, taken := owners[name]; taken {
				faults = append(faults, host.ValidationError{Path: path, Msg: fmt.Sprintf("pools %s and %s use the same DNS name %s", other, p.Name, name)})
			}
			owners[name] = p.Name
			for _, above, ok := strings.Cut(name, "."); ok; _, above, ok = strings.Cut(above, ".") {
				if c, taken := clusters[above]; taken {
					faults = append(faults, host.ValidationError{Path: path, Msg: fmt.Sprintf("%s: the names below %s belong to cluster %s. Use a different name for the pool", name, above, c)})
				}
			}
			path = fmt.Sprintf("pools[%d]", i) // the others are in the data of targets
		}
	}
	return faults
}

// poolFaults returns the faults in the records of the pools of one zone, which is given with its static records.
func poolFaults(cfg *witness.Config, z *zone.ZoneSpec, zone dnsfailover.ZoneSpec) []host.ValidationError {
	pools, at := poolsIn(cfg, z)
	var faults []host.ValidationError
	for i, found := range dnsfailover.CheckPools(zone, pools) {
		for _, err := range found {
			faults = append(faults, host.ValidationError{Path: fmt.Sprintf("pools[%d]", at[i]), Msg: err.Error()})
		}
	}
	return faults
}

// poolsIn returns the pools of a zone as they are declared, and the place of each in the configuration.
func poolsIn(cfg *witness.Config, z *zone.ZoneSpec) (pools []dnsfailover.PoolView, at []int) {
	for i := range cfg.Pools {
		if p := &cfg.Pools[i]; absolute(p.Zone) == absolute(z.Name) {
			pools, at = append(pools, poolSpec(cfg, p, func(string) bool { return false })), append(at, i)
		}
	}
	return pools, at
}
