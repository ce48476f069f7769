package view

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/zone"
)

// validatePools returns all errors in the records of pools, including names that another pool or a
// cluster also uses. It parses each zone only once, because there may be thousands of pools and of
// records.
func validatePools(cfg *witness.Config) []host.ValidationError {
	var errs []host.ValidationError
	clusters, owners := map[string]string{}, map[string]string{}
	for i := range cfg.Zones {
		z := &cfg.Zones[i]
		zone := convertZoneSpec(z)
		zone.Records, _ = dnsfailover.ParseRecords(zone, z.Records)
		errs = append(errs, validateZonePools(cfg, z, zone)...)
	}
	for _, c := range cfg.Clusters {
		if c.Zone != "" {
			clusters[strings.ToLower(c.Name)+"."+absoluteName(c.Zone)] = c.Name
		}
	}
	for i := range cfg.Pools {
		p := &cfg.Pools[i]
		view := configuredPoolView(cfg, p, func(string) bool { return false })
		path := fmt.Sprintf("pools[%d].record", i)
		for _, name := range view.Names() {
			if other, taken := owners[name]; taken {
				errs = append(errs, host.ValidationError{
					Path: path,
					Msg:  fmt.Sprintf("pools %s and %s use the same DNS name %s", other, p.Name, name),
				})
			}
			owners[name] = p.Name
			for _, above, ok := strings.Cut(name, "."); ok; _, above, ok = strings.Cut(above, ".") {
				if c, taken := clusters[above]; taken {
					errs = append(errs, host.ValidationError{
						Path: path,
						Msg: fmt.Sprintf("%s: all DNS names under %s are reserved for cluster %s. "+
							"Use a different name for the pool", name, above, c),
					})
				}
			}
			// The remaining names come from the `dns_records` of the targets.
			path = fmt.Sprintf("pools[%d]", i)
		}
	}
	return errs
}

// validateZonePools returns the errors in the records of the pools in the zone z. The argument zone
// is the same zone with its parsed static records.
func validateZonePools(cfg *witness.Config, z *zone.ZoneSpec, zone dnsfailover.ZoneSpec) []host.ValidationError {
	pools, positions := poolsInZone(cfg, z)
	var errs []host.ValidationError
	for i, found := range dnsfailover.CheckPools(zone, pools) {
		for _, err := range found {
			errs = append(errs, host.ValidationError{Path: fmt.Sprintf("pools[%d]", positions[i]), Msg: err.Error()})
		}
	}
	return errs
}

// poolsInZone returns the configured pools of a zone, and the position of each pool in cfg.Pools.
func poolsInZone(cfg *witness.Config, z *zone.ZoneSpec) (pools []dnsfailover.PoolView, positions []int) {
	for i := range cfg.Pools {
		if p := &cfg.Pools[i]; absoluteName(p.Zone) == absoluteName(z.Name) {
			pools = append(pools, configuredPoolView(cfg, p, func(string) bool { return false }))
			positions = append(positions, i)
		}
	}
	return pools, positions
}
