package speaker

import (
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/quorate/quorate/witness/routing/bgpproto"
)

// speaker makes its sessions match the desired sessions and routes.
type speaker struct {
	sessions map[netip.Addr]*session
	// routerPort is 0, which selects port 179, except in tests.
	routerPort uint32
}

func newSpeaker() *speaker { return &speaker{sessions: map[netip.Addr]*session{}} }

// reconcile changes only what differs. It must be called again after an error, and while
// [speaker.hasDelayedRestart] is true.
func (s *speaker) reconcile(state *bgpproto.State, routes []bgpproto.Route) error {
	var errs []error
	desired := map[netip.Addr]sessionConfig{}
	for _, configured := range state.Sessions {
		desired[configured.Address] = newSessionConfig(configured, state.Settings)
		// The routes of running sessions come first, because clients wait for them.
		if running := s.sessions[configured.Address]; running != nil {
			errs = append(errs, running.syncRoutes(routes))
		}
	}
	for address, running := range s.sessions {
		next := desired[address]
		if running.isRestartDue(next, state.RestartDelay) {
			// All witnesses receive a change at the same time, so the router must keep their routes.
			isSameRouter := next.Address == address && next.AS == running.config.AS
			running.stop(isSameRouter)
			delete(s.sessions, address)
		}
	}
	for address, config := range desired {
		if s.sessions[address] != nil {
			continue
		}
		started, err := startSession(config, s.routerPort, routes)
		if err != nil {
			errs = append(errs, fmt.Errorf("cannot start the session to %s: %w", address, err))
			continue
		}
		s.sessions[address] = started
	}
	return errors.Join(errs...)
}

// isRestartDue reports whether the session must end now, because its configuration has changed.
//
// Without graceful restart, a router drops the routes of a session that ends. A change of the timers
// therefore waits for the given delay, during which other witnesses restart their sessions.
func (s *session) isRestartDue(next sessionConfig, delay time.Duration) bool {
	if next == s.config {
		s.outdatedSince = time.Time{}
		return false
	}
	next.holdTime, next.restartTime = s.config.holdTime, s.config.restartTime
	if next != s.config || s.config.restartTime > 0 {
		return true
	}
	if s.outdatedSince.IsZero() {
		s.outdatedSince = time.Now()
	}
	return time.Since(s.outdatedSince) >= delay || s.report().State != bgpproto.StateEstablished
}

// hasDelayedRestart reports whether a session still uses its previous timers.
func (s *speaker) hasDelayedRestart() bool {
	for _, running := range s.sessions {
		if !running.outdatedSince.IsZero() {
			return true
		}
	}
	return false
}

// stopGracefully ends all sessions. Where graceful restart is on, the router keeps the routes.
func (s *speaker) stopGracefully() {
	for _, running := range s.sessions {
		running.stop(true)
	}
	clear(s.sessions)
}

func (s *speaker) reportSessions() (reports []bgpproto.SessionReport) {
	for _, running := range s.sessions {
		reports = append(reports, running.report())
	}
	return reports
}

func (s *speaker) limitIdleTime() {
	for _, running := range s.sessions {
		running.limitIdleTime()
	}
}
