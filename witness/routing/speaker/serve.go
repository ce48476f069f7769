// Package speaker is the BGP speaker of the program witness-bgp. It is the only package that imports
// GoBGP. Package bgpproto defines how witnessd controls it.
package speaker

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness/routing/bgpproto"
)

const (
	tickInterval = 250 * time.Millisecond
	// hostSyncInterval must be much shorter than the lifetime of the addresses that the Host adds.
	hostSyncInterval = 5 * time.Second
)

// Host configures the network of the machine. Package hostnet implements it.
type Host interface {
	// Sync makes the machine accept packets for the local addresses, and keeps it from forwarding
	// packets for the rejected addresses. It returns messages for the operator.
	Sync(local, rejected []netip.Addr) (problems []string)
	// Close removes the addresses and routes that Sync has added.
	Close()
}

// service is the main loop of the program.
type service struct {
	host    Host
	speaker *speaker

	state       *bgpproto.State
	lastRequest time.Time
	// isDegraded is true while the announced routes are those for a witness that does not respond.
	isDegraded bool

	appliedSerial uint64
	applyError    error
	hostSyncedAt  time.Time
	hostProblems  []string
}

// Serve responds to the requests of witnessd until input ends. release is the program's version.
func Serve(input io.Reader, output io.Writer, release string, host Host) error {
	encoder := json.NewEncoder(output)
	if err := encoder.Encode(bgpproto.Greeting{Protocol: bgpproto.Version, Release: release}); err != nil {
		return err
	}
	s := &service{host: host, speaker: newSpeaker(), state: &bgpproto.State{}, lastRequest: time.Now()}
	defer host.Close()
	defer s.speaker.stopGracefully()

	requests, inputEnded := make(chan bgpproto.Request), make(chan error, 1)
	panics.Go(func() { inputEnded <- panics.Try(func() error { return readRequests(input, requests) }) })
	ticker := time.NewTicker(tickInterval)
	defer ticker.Stop()
	for {
		select {
		case request := <-requests:
			if err := encoder.Encode(s.handleRequest(request)); err != nil {
				return err
			}
		case <-ticker.C:
			s.runPeriodicWork()
		case err := <-inputEnded:
			return err
		}
	}
}

func readRequests(input io.Reader, requests chan<- bgpproto.Request) error {
	for decoder := json.NewDecoder(input); ; {
		var request bgpproto.Request
		if err := decoder.Decode(&request); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			// The decoder's error is omitted, because it may quote a part of a password.
			return errors.New("received an invalid request. Only witnessd may start this program")
		}
		requests <- request
	}
}

func (s *service) handleRequest(request bgpproto.Request) bgpproto.Report {
	s.lastRequest = time.Now()
	if request.State != nil {
		s.state = request.State
	}
	isIncomplete := s.isDegraded || s.applyError != nil || s.speaker.hasDelayedRestart()
	if request.State != nil || isIncomplete {
		s.isDegraded = false
		s.applyRoutes(s.state.Routes)
		// The routers come first, because clients wait for them.
		s.syncHost()
	}
	report := bgpproto.Report{Serial: s.appliedSerial, Sessions: s.speaker.reportSessions()}
	if s.applyError != nil {
		report.Problems = append(report.Problems, fmt.Sprintf("The routes of this witness may be out of date. "+
			"An internal error prevented an update. Report the following error as a bug.\n%v", s.applyError))
	}
	report.Problems = append(report.Problems, s.hostProblems...)
	return report
}

func (s *service) runPeriodicWork() {
	if silence := time.Since(s.lastRequest); silence >= bgpproto.HeartbeatTimeout {
		s.isDegraded = true
		s.applyRoutes(s.state.RoutesAfterSilence(silence))
	}
	if s.state.Serial != 0 && time.Since(s.hostSyncedAt) >= hostSyncInterval {
		s.syncHost()
	}
	s.speaker.limitIdleTime()
}

func (s *service) applyRoutes(routes []bgpproto.Route) {
	if s.applyError = s.speaker.reconcile(s.state, routes); s.applyError == nil {
		s.appliedSerial = s.state.Serial
	}
}

// syncHost prepares the machine for the routes whose next hop is this witness.
func (s *service) syncHost() {
	var local, rejected []netip.Addr
	for _, route := range s.state.Routes {
		if route.Anycast {
			local = append(local, route.Address)
		} else if !route.NextHop.IsValid() {
			rejected = append(rejected, route.Address)
		}
	}
	s.hostProblems = s.host.Sync(local, rejected)
	s.hostSyncedAt = time.Now()
}
