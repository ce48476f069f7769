package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/cluster/adopt"
	"github.com/quorate/quorate/witness/host"
)

// applySites records the sites that were given with --site.
func applySites(found *adopt.Cluster, sites map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(sites)) {
		if !found.SetSite(name, sites[name]) {
			return fmt.Errorf("--site names the host %s, but the cluster has no such host. "+
				"Use --dry-run to list its hosts", name)
		}
	}
	return nil
}

// askSites completes the sites of the hosts. A host without --site keeps the site that is already
// configured. For the other hosts, an operator at a terminal is prompted. A host that still has no
// site gets a note.
func (a *app) askSites(ctx context.Context, found *adopt.Cluster) error {
	current, err := a.fetchConfig(ctx)
	if err != nil {
		return err
	}
	var witnesses adminapi.WitnessesBody
	if err := a.get(ctx, "/v1/witnesses", nil, &witnesses); err != nil {
		return err
	}
	for _, h := range current.Config.Hosts {
		if adopted := found.Host(h.Name); adopted != nil && adopted.Site == "" {
			found.SetSite(h.Name, h.Site)
		}
	}
	if isTerminal(a.stdin) {
		if err := a.promptSites(found, witnesses.Witnesses); err != nil {
			return err
		}
	}
	for _, h := range found.Config.Hosts {
		if h.Site == "" {
			found.Notes = append(found.Notes,
				fmt.Sprintf("%s has no site, so the witnesses cannot predict the effect of a site failure. "+
					"Run this command again with --site %[1]s=SITE", h.Name))
		}
	}
	return nil
}

// promptSites asks for the site of each host that has none, and lists the sites of the witnesses as
// a hint. An empty answer leaves the site unset.
func (a *app) promptSites(found *adopt.Cluster, witnesses []adminapi.WitnessInfo) error {
	var known []string
	for _, w := range witnesses {
		if w.Site != "" && !slices.Contains(known, w.Site) {
			known = append(known, w.Site)
		}
	}
	offer := ""
	if len(known) > 0 {
		offer = " [the witnesses are at " + strings.Join(known, ", ") + "]"
	}
	for _, h := range found.Config.Hosts {
		if h.Site != "" {
			continue
		}
		answer, err := a.promptLine(fmt.Sprintf("Site of %s (%s)%s: ", h.Name, strings.Join(h.Addresses, ", "), offer),
			false)
		if err != nil {
			return err
		}
		found.SetSite(h.Name, strings.TrimSpace(answer))
	}
	return nil
}

// unconfiguredSites returns the sites that are not configured yet. Sending a configured site again
// would erase its region and its networks.
func unconfiguredSites(found, configured []host.Site) []host.Site {
	return slices.DeleteFunc(slices.Clone(found), func(s host.Site) bool {
		return slices.ContainsFunc(configured, func(c host.Site) bool { return c.Name == s.Name })
	})
}
