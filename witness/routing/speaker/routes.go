package speaker

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/osrg/gobgp/v4/pkg/apiutil"
	"github.com/osrg/gobgp/v4/pkg/packet/bgp"

	"github.com/quorate/quorate/witness/routing/bgpproto"
)

// syncRoutes announces the new and changed routes, and withdraws those that are no longer desired. An
// announcement replaces the previous route in one step. A withdrawal in between would let the route
// of a stale witness win.
func (s *session) syncRoutes(routes []bgpproto.Route) error {
	desired := make(map[netip.Addr]bgpproto.Route, len(routes))
	var changed, removed []bgpproto.Route
	for _, route := range routes {
		if route.Address.Is4() != s.config.Address.Is4() {
			continue
		}
		desired[route.Address] = route
		if s.routes[route.Address] != route {
			changed = append(changed, route)
		}
	}
	for address, route := range s.routes {
		if _, isDesired := desired[address]; !isDesired {
			removed = append(removed, route)
		}
	}
	addErr := updatePaths(changed, func(paths []*apiutil.Path) error {
		// AddPath continues after a path that it rejects, and then returns the error of that path.
		_, err := s.server.AddPath(apiutil.AddPathRequest{Paths: paths})
		return err
	})
	deleteErr := updatePaths(removed, func(paths []*apiutil.Path) error {
		return s.server.DeletePath(apiutil.DeletePathRequest{Paths: paths})
	})
	if err := errors.Join(addErr, deleteErr); err != nil {
		// It is unknown which of the changes were made, so the next call repeats them all.
		for _, route := range changed {
			s.routes[route.Address] = bgpproto.Route{Address: route.Address}
		}
		return fmt.Errorf("cannot update the routes announced to router %s: %w", s.config.Address, err)
	}
	s.routes = desired
	return nil
}

// updatePaths converts routes and passes them to update, unless there are none.
func updatePaths(routes []bgpproto.Route, update func([]*apiutil.Path) error) error {
	var paths []*apiutil.Path
	var errs []error
	for _, route := range routes {
		if path, err := convertRoute(route); err != nil {
			errs = append(errs, err)
		} else {
			paths = append(paths, path)
		}
	}
	if len(paths) > 0 {
		errs = append(errs, update(paths))
	}
	return errors.Join(errs...)
}

// convertRoute returns a route as GoBGP accepts it. GoBGP replaces an unspecified next hop with the
// local address of each session, and omits LOCAL_PREF on eBGP sessions.
func convertRoute(route bgpproto.Route) (*apiutil.Path, error) {
	prefix, err := bgp.NewIPAddrPrefix(netip.PrefixFrom(route.Address, route.Address.BitLen()))
	if err != nil {
		return nil, err
	}
	family, nextHop := bgp.RF_IPv4_UC, netip.IPv4Unspecified()
	if route.Address.Is6() {
		family, nextHop = bgp.RF_IPv6_UC, netip.IPv6Unspecified()
	}
	if route.NextHop.IsValid() {
		nextHop = route.NextHop
	}
	// GoBGP turns this attribute into NEXT_HOP for IPv4.
	reach, err := bgp.NewPathAttributeMpReachNLRI(family, []bgp.PathNLRI{{NLRI: prefix}}, nextHop)
	if err != nil {
		return nil, err
	}
	return &apiutil.Path{Family: family, Nlri: prefix, Attrs: []bgp.PathAttributeInterface{
		bgp.NewPathAttributeOrigin(bgp.BGP_ORIGIN_ATTR_TYPE_IGP),
		bgp.NewPathAttributeMultiExitDisc(route.MED),
		bgp.NewPathAttributeLocalPref(route.LocalPref),
		reach,
	}}, nil
}
