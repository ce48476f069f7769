package speaker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"time"

	"github.com/osrg/gobgp/v4/api"
	"github.com/osrg/gobgp/v4/pkg/apiutil"
	"github.com/osrg/gobgp/v4/pkg/packet/bgp"
	"github.com/osrg/gobgp/v4/pkg/server"

	"github.com/quorate/quorate/witness/routing/bgpproto"
)

// speaker makes a GoBGP server match the desired sessions and routes.
type speaker struct {
	server   *server.BgpServer // server is nil while there is no session.
	settings bgpproto.Settings
	sessions map[netip.Addr]bgpproto.Session
	routes   map[netip.Addr]bgpproto.Route

	lastErrors *sessionErrors
	idleSince  map[netip.Addr]time.Time
}

func newSpeaker() *speaker { return &speaker{lastErrors: &sessionErrors{}} }

// reconcile changes only what differs. After an error, it can be called again.
func (s *speaker) reconcile(settings bgpproto.Settings, sessions []bgpproto.Session, routes []bgpproto.Route) error {
	if err := s.removeSessionsExcept(sessions); err != nil {
		return err
	}
	if settings != s.settings || len(sessions) == 0 {
		s.stopGracefully()
	}
	if len(sessions) == 0 {
		return nil
	}
	if s.server == nil {
		if err := s.startServer(settings); err != nil {
			s.stopGracefully()
			return fmt.Errorf("cannot start GoBGP: %w", err)
		}
	}
	// The routes must exist before a session starts. A router deletes every retained route that the
	// first update of a session does not contain (RFC 4724, section 4.2).
	if err := s.syncRoutes(routes); err != nil {
		return err
	}
	return s.addSessions(sessions)
}

func (s *speaker) startServer(settings bgpproto.Settings) error {
	s.server = server.NewBgpServer(server.LoggerOption(slog.New(logHandler{errors: s.lastErrors}), nil))
	s.settings = settings
	s.sessions = map[netip.Addr]bgpproto.Session{}
	s.routes = map[netip.Addr]bgpproto.Route{}
	s.idleSince = nil
	go s.server.Serve() // Must not recover from a panic: witnessd restarts this process.

	ctx := context.Background()
	// The port -1 disables the listener, so the witness only opens outgoing connections.
	global := &api.Global{Asn: settings.LocalAS, RouterId: settings.RouterID.String(), ListenPort: -1}
	if err := s.server.StartBgp(ctx, &api.StartBgpRequest{Global: global}); err != nil {
		return err
	}
	// Without an import policy, GoBGP passes the routes of one router on to the others, which makes
	// the witness a transit path. The policy also applies to the witness's own routes.
	policy := &api.Policy{Name: "own-routes-only", Statements: []*api.Statement{{
		Name:       "accept-own-routes",
		Conditions: &api.Conditions{RouteType: api.Conditions_ROUTE_TYPE_LOCAL},
		Actions:    &api.Actions{RouteAction: api.RouteAction_ROUTE_ACTION_ACCEPT},
	}}}
	if err := s.server.AddPolicy(ctx, &api.AddPolicyRequest{Policy: policy}); err != nil {
		return err
	}
	return s.server.SetPolicyAssignment(ctx, &api.SetPolicyAssignmentRequest{Assignment: &api.PolicyAssignment{
		Name:          "global",
		Direction:     api.PolicyDirection_POLICY_DIRECTION_IMPORT,
		Policies:      []*api.Policy{policy},
		DefaultAction: api.RouteAction_ROUTE_ACTION_REJECT,
	}})
}

// stopGracefully ends all sessions. Where graceful restart is on, the router keeps the routes.
func (s *speaker) stopGracefully() {
	if s.server != nil {
		// The call fails only if the server is not running.
		_ = s.server.StopBgp(context.Background(), &api.StopBgpRequest{AllowGracefulRestart: true})
	}
	s.server = nil
	s.sessions = nil
}

// syncRoutes announces the new and changed routes, and withdraws those that are no longer desired. An
// announcement replaces the previous route in one step. A withdrawal in between would let the route
// of a stale witness win.
func (s *speaker) syncRoutes(routes []bgpproto.Route) error {
	desired := make(map[netip.Addr]bgpproto.Route, len(routes))
	var changed, removed []bgpproto.Route
	for _, route := range routes {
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
		return fmt.Errorf("cannot update the routes: %w", err)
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
