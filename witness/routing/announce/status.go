package announce

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/routing/bgpproto"
)

const (
	messageNotCurrent = "This witness announces no routes yet. It is waiting for the leader of the witnesses to " +
		"confirm that its data is up to date. If this persists, run `witnessctl status`."
	messageOutOfService = "This witness has withdrawn its routes to the service addresses. " +
		"It is out of service, or was removed from the witness cluster. Run `witnessctl status` for the cause."
	messageNoQuorum = "This witness has withdrawn its routes to the service addresses. " +
		"It has no quorum, and `bgp.without_quorum` is `withdraw`. Restore its connection to the other witnesses."
)

// publishStatus combines the last report of the child with the problems that the witness knows.
func (s *supervisor) publishStatus() {
	status := &api.SpeakerStatus{}
	var problems []string
	if s.failure != nil {
		text := s.failure.Error()
		problems = append(problems, strings.ToUpper(text[:1])+text[1:])
	}
	if s.condition.isOutOfService {
		problems = append(problems, messageOutOfService)
	} else if s.condition.withdrawsServiceRoutes(&s.config.BGP) {
		problems = append(problems, messageNoQuorum)
	}
	problems = append(problems, s.passwordProblems...)
	problems = append(problems, s.desired.problems...)
	var sessions []bgpproto.SessionReport
	if s.report != nil {
		problems = append(problems, s.report.Problems...)
		sessions = s.report.Sessions
		status.Routes = s.appliedRoutes
	}
	problems = append(problems, s.anycast.listProblems()...)
	status.Sessions = s.listSessions(s.config, sessions)
	status.Error = strings.Join(problems, "\n")
	s.logChanges(s.status.Swap(status), status)
}

// listSessions returns the configured sessions of this witness. A session without a report is idle.
func (a *Announcer) listSessions(config *witness.Config, reports []bgpproto.SessionReport) []api.BGPSession {
	var sessions []api.BGPSession
	for router, address := range ownSessions(config.Routers, a.Node.Name()) {
		report := bgpproto.SessionReport{State: bgpproto.StateIdle}
		if i := slices.IndexFunc(reports, func(r bgpproto.SessionReport) bool { return r.Address == address }); i >= 0 {
			report = reports[i]
		}
		sessions = append(sessions, api.BGPSession{
			Router:      router.Name,
			Address:     address.String(),
			Established: report.State == bgpproto.StateEstablished,
			State:       report.State,
			Since:       report.Since,
			LastError:   report.LastError,
			Announced:   report.Announced,
		})
	}
	return sessions
}
