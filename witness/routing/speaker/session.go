package speaker

import (
	"context"
	"log/slog"
	"net/netip"
	"strings"
	"time"

	"github.com/osrg/gobgp/v4/api"
	"github.com/osrg/gobgp/v4/pkg/server"

	"github.com/quorate/quorate/witness/routing/bgpproto"
)

const (
	// connectRetrySeconds is the least that GoBGP accepts. Its default is 120.
	connectRetrySeconds = 2
	// deferralSeconds limits how long a restarted speaker waits for the router before it sends its
	// routes. GoBGP makes its first connection attempt within 1 s.
	deferralSeconds = 2
	// maxIdleTime limits the pause after a failed session, which GoBGP doubles up to 120 s.
	maxIdleTime = 2500 * time.Millisecond

	// maxReceivedRoutes limits the memory that a router can use up. GoBGP also stores the routes that
	// its import policy rejects.
	maxReceivedRoutes = 20_000
	// overflowPause is how long a session stays down after the router has exceeded that limit.
	overflowPause = 30 * time.Second
)

// sessionConfig has all settings whose change requires a new session.
type sessionConfig struct {
	bgpproto.Session
	localAS     uint32
	routerID    netip.Addr
	holdTime    time.Duration
	restartTime time.Duration // restartTime is 0 if graceful restart is off.
}

func newSessionConfig(session bgpproto.Session, settings bgpproto.Settings) sessionConfig {
	config := sessionConfig{session, settings.LocalAS, settings.RouterID, settings.HoldTime, settings.RestartTimeIPv4}
	if session.Address.Is6() {
		config.restartTime = settings.RestartTimeIPv6
	}
	return config
}

// session is the session to one address of a router. Each session has its own GoBGP server, because
// GoBGP can restart only a whole server gracefully. No route can therefore pass between routers.
type session struct {
	config sessionConfig
	server *server.BgpServer
	routes map[netip.Addr]bgpproto.Route

	lastError sessionError
	// These times are zero unless the session is idle, or waits to restart with new timers.
	idleSince     time.Time
	outdatedSince time.Time
}

func startSession(config sessionConfig, routerPort uint32, routes []bgpproto.Route) (*session, error) {
	s := &session{config: config, routes: map[netip.Addr]bgpproto.Route{}}
	s.server = server.NewBgpServer(server.LoggerOption(slog.New(logHandler{lastError: &s.lastError}), nil))
	go s.server.Serve() // Must not recover from a panic: witnessd restarts this process.
	if err := s.configureServer(routerPort, routes); err != nil {
		s.stop(true)
		return nil, err
	}
	return s, nil
}

func (s *session) configureServer(routerPort uint32, routes []bgpproto.Route) error {
	ctx := context.Background()
	// The port -1 disables the listener, so the witness only opens outgoing connections.
	global := &api.Global{Asn: s.config.localAS, RouterId: s.config.routerID.String(), ListenPort: -1}
	if err := s.server.StartBgp(ctx, &api.StartBgpRequest{Global: global}); err != nil {
		return err
	}
	// Without an import policy, a route from the router could replace the witness's own route. The
	// policy also applies to the witness's own routes.
	policy := &api.Policy{Name: "own-routes-only", Statements: []*api.Statement{{
		Name:       "accept-own-routes",
		Conditions: &api.Conditions{RouteType: api.Conditions_ROUTE_TYPE_LOCAL},
		Actions:    &api.Actions{RouteAction: api.RouteAction_ROUTE_ACTION_ACCEPT},
	}}}
	if err := s.server.AddPolicy(ctx, &api.AddPolicyRequest{Policy: policy}); err != nil {
		return err
	}
	err := s.server.SetPolicyAssignment(ctx, &api.SetPolicyAssignmentRequest{Assignment: &api.PolicyAssignment{
		Name:          "global",
		Direction:     api.PolicyDirection_POLICY_DIRECTION_IMPORT,
		Policies:      []*api.Policy{policy},
		DefaultAction: api.RouteAction_ROUTE_ACTION_REJECT,
	}})
	if err != nil {
		return err
	}
	// The routes must exist before the session starts. A router deletes every retained route that the
	// first update of a session does not contain (RFC 4724, section 4.2).
	if err := s.syncRoutes(routes); err != nil {
		return err
	}
	return s.server.AddPeer(ctx, &api.AddPeerRequest{Peer: convertSession(s.config, routerPort)})
}

// stop ends the session. The router keeps the routes if keepsRoutes is true and graceful restart is on.
func (s *session) stop(keepsRoutes bool) {
	// The call fails only if the server is not running.
	_ = s.server.StopBgp(context.Background(), &api.StopBgpRequest{AllowGracefulRestart: keepsRoutes})
	s.server.Stop() // StopBgp leaves a goroutine for BFD running.
}

// convertSession returns a session as GoBGP accepts it.
func convertSession(config sessionConfig, routerPort uint32) *api.Peer {
	family := &api.Family{Afi: api.Family_AFI_IP, Safi: api.Family_SAFI_UNICAST}
	if config.Address.Is6() {
		family.Afi = api.Family_AFI_IP6
	}
	isGraceful := config.restartTime > 0
	return &api.Peer{
		Conf: &api.PeerConf{
			NeighborAddress: config.Address.String(),
			PeerAsn:         config.AS,
			AuthPassword:    config.Password,
		},
		Transport: &api.Transport{RemotePort: routerPort},
		Timers: &api.Timers{Config: &api.TimersConfig{
			ConnectRetry:           connectRetrySeconds,
			HoldTime:               uint64(config.holdTime / time.Second),
			IdleHoldTimeAfterReset: 1,
		}},
		// The highest TTL suits direct sessions, multihop sessions and routers with TTL security.
		EbgpMultihop: &api.EbgpMultihop{Enabled: config.AS != config.localAS, MultihopTtl: 255},
		GracefulRestart: &api.GracefulRestart{
			Enabled:     isGraceful,
			RestartTime: uint32(config.restartTime / time.Second),
			// With this flag (RFC 8538), a router also keeps the routes after its hold timer expires.
			NotificationEnabled: isGraceful,
			// GoBGP sets the Forwarding State bit only with this flag. Without that bit, a router
			// deletes the retained routes before it has received the new ones.
			LocalRestarting: isGraceful,
			DeferralTime:    deferralSeconds,
		},
		AfiSafis: []*api.AfiSafi{{
			Config:            &api.AfiSafiConfig{Family: family, Enabled: true},
			MpGracefulRestart: &api.MpGracefulRestart{Config: &api.MpGracefulRestartConfig{Enabled: isGraceful}},
			PrefixLimits:      &api.PrefixLimit{Family: family, MaxPrefixes: maxReceivedRoutes},
		}},
	}
}

// readPeer returns GoBGP's status of the session. Its getters also accept the result nil.
func (s *session) readPeer(request *api.ListPeerRequest) (status *api.Peer) {
	// The call fails only if the server is not running.
	_ = s.server.ListPeer(context.Background(), request, func(peer *api.Peer) { status = peer })
	return status
}

func (s *session) report() bgpproto.SessionReport {
	peer := s.readPeer(&api.ListPeerRequest{EnableAdvertised: true})
	report := bgpproto.SessionReport{Address: s.config.Address, State: bgpproto.StateIdle}
	if state := peer.GetState().GetSessionState(); state != api.PeerState_SESSION_STATE_UNSPECIFIED {
		report.State = strings.ToLower(strings.TrimPrefix(state.String(), "SESSION_STATE_"))
	}
	timers := peer.GetTimers().GetState()
	if since := max(timers.GetUptime().GetSeconds(), timers.GetDowntime().GetSeconds()); since > 0 {
		report.Since = time.Unix(since, 0).UTC()
	}
	report.LastError = s.lastError.describe()
	for _, family := range peer.GetAfiSafis() {
		report.Announced += int(family.GetState().GetAdvertised())
	}
	return report
}

// limitIdleTime restarts the session if GoBGP has kept it idle for too long. Otherwise the session
// could stay down for two minutes after the router's configuration has been corrected.
func (s *session) limitIdleTime() {
	state := s.readPeer(&api.ListPeerRequest{}).GetState()
	if state.GetSessionState() != api.PeerState_SESSION_STATE_IDLE {
		s.idleSince = time.Time{}
		return
	}
	if s.idleSince.IsZero() {
		s.idleSince = time.Now()
	}
	// The calls fail only for an unknown session.
	address := s.config.Address.String()
	hasOverflowed := state.GetAdminState() == api.PeerState_ADMIN_STATE_PFX_CT
	switch idle := time.Since(s.idleSince); {
	case hasOverflowed && idle > overflowPause:
		_ = s.server.EnablePeer(context.Background(), &api.EnablePeerRequest{Address: address})
		s.idleSince = time.Time{}
	case !hasOverflowed && idle > maxIdleTime:
		_ = s.server.ResetPeer(context.Background(), &api.ResetPeerRequest{Address: address})
		s.idleSince = time.Time{}
	}
}
