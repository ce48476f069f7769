package risk

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
)

// sessionSet has the routers and the witnesses of some BGP sessions, without duplicates.
type sessionSet struct{ routers, witnesses []string }

// isRedundant reports whether a session remains after the loss of any one router or witness.
func (s sessionSet) isRedundant() bool { return len(s.routers) > 1 && len(s.witnesses) > 1 }

// selectSessions returns the sessions of a site that carry one address family and have one of the
// states.
func selectSessions(routers []api.RouterStatus, site string, isIPv6 bool, states ...string) (set sessionSet) {
	for _, router := range routers {
		for _, s := range router.Sessions {
			carriesFamily := strings.Contains(s.Address, ":") == isIPv6
			if router.Site == site && carriesFamily && slices.Contains(states, s.State) {
				set.routers = append(set.routers, router.Name)
				set.witnesses = append(set.witnesses, s.Witness)
			}
		}
	}
	return sessionSet{sortDistinct(set.routers), sortDistinct(set.witnesses)}
}

// assessRouting reports each site whose clients reach a cluster's BGP addresses through one router,
// or through the sessions of one witness. Routers without a site count as one site.
func (a *analyzer) assessRouting(c *usedCluster) {
	if len(c.Spec.ServiceAddresses) == 0 || a.sources.Routers == nil {
		return
	}
	routers := a.sources.Routers(a.view.State)
	var sites []string
	for _, router := range routers {
		sites = append(sites, router.Site)
	}
	for _, site := range sortDistinct(sites) {
		for _, address := range c.Spec.ServiceAddresses {
			if address.Method == cluster.MethodBGP {
				a.assessSiteRouting(c, routers, site, address.Address)
			}
		}
	}
}

func (a *analyzer) assessSiteRouting(c *usedCluster, routers []api.RouterStatus, site, address string) {
	isIPv6 := strings.Contains(address, ":")
	configured := selectSessions(routers, site, isIPv6, api.BGPUp, api.BGPUnknown, api.BGPDown)
	possible := selectSessions(routers, site, isIPv6, api.BGPUp, api.BGPUnknown)
	established := selectSessions(routers, site, isIPv6, api.BGPUp)
	if len(configured.routers) == 0 || established.isRedundant() {
		return
	}
	f := finding{
		kind:            KindRouting,
		subject:         "site:" + site,
		command:         "witnessctl routing status",
		cluster:         c.Name,
		services:        c.services,
		needsFullAccess: true,
	}
	clients := "Clients at site " + site
	if site == "" {
		f.subject = "no-site"
		clients = "Clients"
	}
	switch {
	case len(configured.routers) == 1:
		f.text = fmt.Sprintf("%s reach {services} through only one router.", clients)
		f.detail = fmt.Sprintf("only router %s receives the route to %s", configured.routers[0], address)
		f.remedy = "Add a second router for the site to `routers`, and let every witness connect to both routers."
	case len(configured.witnesses) == 1:
		f.text = fmt.Sprintf("%s reach {services} through the BGP sessions of only one witness.", clients)
		f.detail = fmt.Sprintf("only witness %s announces %s", configured.witnesses[0], address)
		f.remedy = "Remove the `witnesses` setting from the site's routers, so that every witness connects to them."
	case !possible.isRedundant():
		f.text = fmt.Sprintf("%s have no redundant route to {services}, because BGP sessions are down.", clients)
		f.detail = fmt.Sprintf("the working BGP sessions for %s involve %s and %s. "+
			"Redundancy requires at least two of each", address,
			textutil.FormatCount(len(established.routers), "router"),
			textutil.FormatCount(len(established.witnesses), "witness"))
		f.remedy = "Restore the BGP sessions that are down."
	default:
		a.undecidedIDs[f.id()] = true
		f.subject = "sessions-unknown"
		f.text = "Quorate cannot tell whether the routes to cluster {clusters} have redundant BGP sessions."
		f.remedy = "Check that all witnesses are running and report their BGP sessions. " +
			"A new router has no sessions until its configuration is applied."
		a.addUnknown(f)
		return
	}
	a.addRisk(f)
}
