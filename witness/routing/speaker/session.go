package speaker

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/osrg/gobgp/v4/api"

	"github.com/quorate/quorate/witness/routing/bgpproto"
)

const (
	// connectRetrySeconds is the least that GoBGP accepts. Its default is 120.
	connectRetrySeconds = 2
	// deferralSeconds limits how long a restarted speaker waits for all routers before it sends its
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

// removeSessionsExcept ends the sessions that are not in keep, or that differ there. The router
// deletes the routes of such a session at once.
func (s *speaker) removeSessionsExcept(keep []bgpproto.Session) error {
	for address, session := range s.sessions {
		if slices.Contains(keep, session) {
			continue
		}
		err := s.server.DeletePeer(context.Background(), &api.DeletePeerRequest{Address: address.String()})
		if err != nil {
			return fmt.Errorf("cannot remove the session to %s: %w", address, err)
		}
		delete(s.sessions, address)
		s.lastErrors.Delete(address.String())
	}
	return nil
}

func (s *speaker) addSessions(sessions []bgpproto.Session) error {
	var errs []error
	isRestart := len(s.sessions) == 0
	for _, session := range sessions {
		if _, exists := s.sessions[session.Address]; exists {
			continue
		}
		request := &api.AddPeerRequest{Peer: convertSession(session, s.settings, isRestart)}
		if err := s.server.AddPeer(context.Background(), request); err != nil {
			errs = append(errs, fmt.Errorf("cannot add the session to %s: %w", session.Address, err))
			continue
		}
		s.sessions[session.Address] = session
	}
	return errors.Join(errs...)
}

// convertSession returns a session as GoBGP accepts it. isRestart is true if the router may still
// have routes from an earlier process.
func convertSession(session bgpproto.Session, settings bgpproto.Settings, isRestart bool) *api.Peer {
	family := &api.Family{Afi: api.Family_AFI_IP, Safi: api.Family_SAFI_UNICAST}
	restartTime := settings.RestartTimeIPv4
	if session.Address.Is6() {
		family.Afi = api.Family_AFI_IP6
		restartTime = settings.RestartTimeIPv6
	}
	isGraceful := restartTime > 0
	return &api.Peer{
		Conf: &api.PeerConf{
			NeighborAddress: session.Address.String(),
			PeerAsn:         session.AS,
			AuthPassword:    session.Password,
		},
		Timers: &api.Timers{Config: &api.TimersConfig{
			ConnectRetry:           connectRetrySeconds,
			HoldTime:               uint64(settings.HoldTime / time.Second),
			IdleHoldTimeAfterReset: 1,
		}},
		// The highest TTL suits direct sessions, multihop sessions and routers with TTL security.
		EbgpMultihop: &api.EbgpMultihop{Enabled: session.AS != settings.LocalAS, MultihopTtl: 255},
		GracefulRestart: &api.GracefulRestart{
			Enabled:     isGraceful,
			RestartTime: uint32(restartTime / time.Second),
			// With this flag (RFC 8538), a router also keeps the routes after its hold timer expires.
			NotificationEnabled: isGraceful,
			// GoBGP sets the Forwarding State bit only with this flag. Without that bit, a router
			// deletes the retained routes before it has received the new ones.
			LocalRestarting: isGraceful && isRestart,
			DeferralTime:    deferralSeconds,
		},
		AfiSafis: []*api.AfiSafi{{
			Config:            &api.AfiSafiConfig{Family: family, Enabled: true},
			MpGracefulRestart: &api.MpGracefulRestart{Config: &api.MpGracefulRestartConfig{Enabled: isGraceful}},
			PrefixLimits:      &api.PrefixLimit{Family: family, MaxPrefixes: maxReceivedRoutes},
		}},
	}
}

// listPeers returns GoBGP's status of each session.
func (s *speaker) listPeers() map[netip.Addr]*api.Peer {
	peers := map[netip.Addr]*api.Peer{}
	if s.server == nil {
		return peers
	}
	// The call fails only if the server is not running, and there are no sessions then.
	_ = s.server.ListPeer(context.Background(), &api.ListPeerRequest{EnableAdvertised: true}, func(peer *api.Peer) {
		if address, err := netip.ParseAddr(peer.GetConf().GetNeighborAddress()); err == nil {
			peers[address] = peer
		}
	})
	return peers
}

func (s *speaker) reportSessions() (reports []bgpproto.SessionReport) {
	for address, peer := range s.listPeers() {
		report := bgpproto.SessionReport{Address: address, State: bgpproto.StateIdle}
		if state := peer.GetState().GetSessionState(); state != api.PeerState_SESSION_STATE_UNSPECIFIED {
			report.State = strings.ToLower(strings.TrimPrefix(state.String(), "SESSION_STATE_"))
		}
		timers := peer.GetTimers().GetState()
		if since := max(timers.GetUptime().GetSeconds(), timers.GetDowntime().GetSeconds()); since > 0 {
			report.Since = time.Unix(since, 0).UTC()
		}
		report.LastError = s.lastErrors.describe(address)
		for _, family := range peer.GetAfiSafis() {
			report.Announced += int(family.GetState().GetAdvertised())
		}
		reports = append(reports, report)
	}
	return reports
}

// limitIdleTime restarts the sessions that GoBGP has kept idle for too long. Otherwise a session
// could stay down for two minutes after the router's configuration has been corrected.
func (s *speaker) limitIdleTime() {
	idleSince := map[netip.Addr]time.Time{}
	for address, peer := range s.listPeers() {
		if peer.GetState().GetSessionState() != api.PeerState_SESSION_STATE_IDLE {
			continue
		}
		since, wasIdle := s.idleSince[address]
		if !wasIdle {
			since = time.Now()
		}
		// The calls fail only for an unknown session.
		hasOverflowed := peer.GetState().GetAdminState() == api.PeerState_ADMIN_STATE_PFX_CT
		switch idle := time.Since(since); {
		case hasOverflowed && idle > overflowPause:
			_ = s.server.EnablePeer(context.Background(), &api.EnablePeerRequest{Address: address.String()})
		case !hasOverflowed && idle > maxIdleTime:
			_ = s.server.ResetPeer(context.Background(), &api.ResetPeerRequest{Address: address.String()})
		default:
			idleSince[address] = since
		}
	}
	s.idleSince = idleSince
}
