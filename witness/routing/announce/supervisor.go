package announce

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/internal/tick"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/routing/bgpproto"
)

const (
	// staleDNSAfter is the time without a quorum after which the DNS server applies the policies for
	// stale records.
	staleDNSAfter = 2 * time.Second

	firstRestartDelay = 100 * time.Millisecond
	maxRestartDelay   = 5 * time.Second

	// These limits count heartbeats instead of time, so that a witness that was itself suspended does
	// not kill a healthy child.
	maxUnansweredTicks = 20  // This is 10 s.
	maxStartTicks      = 240 // This is 2 minutes. An appliance first unpacks the program.
	stableTicks        = 60  // After this many heartbeats, the restart delay starts from the beginning.
)

// supervisor keeps one child running, and sends it the desired announcements. Only the goroutine of
// [supervisor.run] uses it.
type supervisor struct {
	*Announcer
	anycast *anycastServer
	// wake signals a report of the child, or a change of the local DNS server.
	wake chan struct{}

	// These are the inputs from which desired was derived.
	config           *witness.Config
	witnesses        []Witness
	routesVersion    uint64
	condition        condition
	answering        map[netip.Addr]bool
	passwords        map[string]string
	passwordProblems []string

	desired *announcements
	serial  uint64

	child           *child           // child is nil while the supervisor waits to restart it.
	report          *bgpproto.Report // report is nil until the current child has responded.
	appliedRoutes   []api.AnnouncedRoute
	failure         error // failure says why the last child ended, until its successor has responded.
	ticks           int   // ticks counts the heartbeats of the current child.
	unansweredTicks int
	restartDelay    time.Duration
}

func newSupervisor(a *Announcer) *supervisor {
	wake := make(chan struct{}, 1)
	return &supervisor{
		Announcer:    a,
		anycast:      &anycastServer{dns: a.DNS, wake: wake},
		wake:         wake,
		restartDelay: firstRestartDelay,
	}
}

// run returns when ctx is done, or when this witness no longer has a router.
func (s *supervisor) run(ctx context.Context) {
	defer s.anycast.stopAll()
	defer func() {
		if s.child != nil {
			s.child.stop()
		}
	}()
	ticker := tick.NewTicker(cmp.Or(s.tickInterval, bgpproto.HeartbeatInterval))
	defer ticker.Stop()
	restart := time.NewTimer(0)
	defer restart.Stop()
	for {
		changed := s.Node.Changed()
		state := s.Node.State()
		if !s.hasRouters(state.Config) {
			if s.child != nil {
				s.child.send(&bgpproto.State{}) // The routers must not keep the routes as after a restart.
			}
			return
		}
		s.updateDesired(ctx, state)
		s.collectReport()
		s.publishStatus()
		var exited <-chan struct{}
		if s.child != nil {
			exited = s.child.exited
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-s.wake:
		case <-ticker.C:
			s.sendHeartbeat()
		case <-exited:
			restart.Reset(s.recordExit())
		case <-restart.C:
			s.child = startChild(s.programPath, s.wake)
			s.desired = nil // The next iteration sends the state.
		}
	}
}

// updateDesired derives the announcements again if one of their inputs has changed, and sends them to
// the child. Its cost does not depend on the number of routes if nothing has changed.
func (s *supervisor) updateDesired(ctx context.Context, state *witness.State) {
	isChanged := s.desired == nil || state.Config != s.config || state.Routing.Version != s.routesVersion
	if state.Config != s.config || len(s.passwordProblems) > 0 {
		s.config = state.Config
		passwords := s.decryptPasswords()
		isChanged = isChanged || !maps.Equal(passwords, s.passwords)
		s.passwords = passwords
	}
	if witnesses := s.Witnesses(); !slices.Equal(witnesses, s.witnesses) {
		s.witnesses = witnesses
		isChanged = true
	}
	age := s.ContactAge()
	current := condition{
		isOutOfService: !s.InService(),
		hasStaleDNS:    age > staleDNSAfter,
		hasLostQuorum:  age > s.QuorumTimeout,
	}
	answering := s.anycast.listAnswering()
	if !isChanged && current == s.condition && maps.Equal(answering, s.answering) {
		return
	}
	s.routesVersion = state.Routing.Version
	s.condition = current
	s.answering = answering
	s.desired = desiredAnnouncements(&input{
		witnessCluster: s.WitnessCluster,
		witness:        s.Node.Name(),
		witnesses:      s.witnesses,
		bgp:            &s.config.BGP,
		routers:        s.config.Routers,
		routes:         state.Routing.Routes(),
		passwords:      s.passwords,
		quorumTimeout:  s.QuorumTimeout,
		condition:      current,
		answering:      answering,
	})
	s.anycast.setAddresses(ctx, s.desired.listAnycastAddresses())
	s.serial++
	s.desired.state.Serial = s.serial
	if s.child != nil {
		s.child.send(&s.desired.state)
	}
}

// decryptPasswords returns the passwords of this witness's routers, and records the failures. After
// a failure, a router keeps its previous password. A rotation of the data key would otherwise end
// the sessions of every witness that has not received the new key yet.
func (s *supervisor) decryptPasswords() map[string]string {
	passwords, isSeen := map[string]string{}, map[string]bool{}
	s.passwordProblems = nil
	for router := range ownSessions(s.config.Routers, s.Node.Name()) {
		if isSeen[router.Name] {
			continue
		}
		isSeen[router.Name] = true
		settings, err := s.DecryptSettings(router.SecretScope(), router.Settings)
		if err == nil {
			passwords[router.Name] = settings["password"]
			continue
		}
		if previous, isKnown := s.passwords[router.Name]; isKnown {
			passwords[router.Name] = previous
		}
		s.passwordProblems = append(s.passwordProblems, fmt.Sprintf(
			"This witness cannot decrypt the BGP password of router %s. Check that it can reach the other "+
				"witnesses, which have the encryption key.\nError: %v",
			router.Name, err))
	}
	return passwords
}

// collectReport takes the child's latest report, if there is a new one.
func (s *supervisor) collectReport() {
	if s.child == nil {
		return
	}
	report := s.child.report.Swap(nil)
	if report == nil {
		return
	}
	s.report = report
	s.failure = nil
	s.unansweredTicks = 0
	if report.Serial == s.serial {
		s.appliedRoutes = s.desired.routes
	}
}

// sendHeartbeat shows the child that the witness is running, and kills a child that does not respond.
func (s *supervisor) sendHeartbeat() {
	if s.child == nil {
		return
	}
	s.ticks++
	s.unansweredTicks++
	limit := maxUnansweredTicks
	if s.report == nil {
		limit = maxStartTicks
	}
	if s.unansweredTicks > limit {
		s.child.kill(errHung)
		s.failure = errHung
		s.report = nil
		return
	}
	s.child.send(nil)
}

// recordExit forgets the child that has exited, and returns the delay before the next start.
func (s *supervisor) recordExit() time.Duration {
	if s.ticks >= stableTicks {
		s.restartDelay = firstRestartDelay
	}
	delay := s.restartDelay
	s.restartDelay = retry.Backoff(delay, maxRestartDelay)
	s.failure = context.Cause(s.child.alive)
	s.child = nil
	s.report = nil
	s.appliedRoutes = nil
	s.ticks = 0
	s.unansweredTicks = 0
	return delay
}
