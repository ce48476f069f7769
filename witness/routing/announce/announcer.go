// Package announce announces the service addresses and the anycast DNS addresses of one witness by
// BGP. It derives the routes from the replicated state, and passes them to the child process
// witness-bgp, which has the sessions to the routers.
//
// No other component waits for this package, so its failure affects neither Raft nor a failover.
package announce

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
)

const (
	barrierTimeout = 2 * time.Second
	barrierRetry   = 100 * time.Millisecond
)

// DNSServer is the local DNS server. The methods are documented in package dnsfailover.
type DNSServer interface {
	ServeAddress(ctx context.Context, address netip.Addr) error
	CheckAddress(ctx context.Context, address netip.Addr) error
}

// Witness is one witness of the witness cluster.
type Witness struct {
	Name string
	// Address is the IP address of its peer port, or the zero value if a host name is configured.
	Address netip.Addr
}

// Announcer runs witness-bgp while this witness has routers. Without routers, it only waits for
// changes of the state.
type Announcer struct {
	Node witness.Node
	// WitnessCluster is the name of the witness cluster.
	WitnessCluster string
	// Witnesses returns all witnesses, sorted by name.
	Witnesses func() []Witness
	// ContactAge returns how long this witness has had no contact with a quorum.
	ContactAge func() time.Duration
	// InService reports whether the state of this witness may be used.
	InService func() bool
	// DecryptSettings decrypts the settings of a router.
	DecryptSettings func(scope string, settings map[string]string) (map[string]string, error)
	// QuorumTimeout is the time without a quorum after which `without_quorum: withdraw` applies. It
	// must be longer than an election, during which no witness has a quorum.
	QuorumTimeout time.Duration
	// DNS is nil if the DNS server is disabled.
	DNS DNSServer
	Log *slog.Logger

	// Tests set these fields.
	programPath  string
	tickInterval time.Duration

	status atomic.Pointer[api.SpeakerStatus]
}

// Status returns the status of this witness's BGP speaker. It never blocks, and the caller may
// change the result. A witness without routers has no sessions and no error.
func (a *Announcer) Status() api.SpeakerStatus {
	status := api.SpeakerStatus{Witness: a.Node.Name(), Sessions: []api.BGPSession{}, Routes: []api.AnnouncedRoute{}}
	if latest := a.status.Load(); latest != nil {
		status.Error = latest.Error
		status.Sessions = append(status.Sessions, latest.Sessions...)
		status.Routes = append(status.Routes, latest.Routes...)
	}
	return status
}

// Run announces routes until ctx is done. It always returns nil, because an error would stop the
// witness.
func (a *Announcer) Run(ctx context.Context) error {
	defer a.status.Store(nil)
	for ctx.Err() == nil {
		changed := a.Node.Changed()
		switch config := a.Node.State().Config; {
		case !a.hasRouters(config):
			a.status.Store(nil)
			select {
			case <-changed:
			case <-ctx.Done():
			}
		case a.readCurrentState(ctx):
			newSupervisor(a).run(ctx)
		default:
			a.status.Store(&api.SpeakerStatus{Error: messageNotCurrent, Sessions: a.listSessions(config, nil)})
			retry.Sleep(ctx, barrierRetry)
		}
	}
	return nil
}

func (a *Announcer) hasRouters(config *witness.Config) bool {
	for range ownSessions(config.Routers, a.Node.Name()) {
		return true
	}
	return false
}

// readCurrentState reports whether the state has been confirmed by the Raft leader.
//
// No session may be opened earlier. A starting witness replays old routes, and its first update
// would also end the graceful restart, during which the routers keep its last routes.
func (a *Announcer) readCurrentState(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, barrierTimeout)
	defer cancel()
	return a.Node.Barrier(ctx) == nil && a.InService()
}

// logChanges logs the sessions that were established or lost, the first error of a session, and each
// new problem of the speaker.
func (a *Announcer) logChanges(before, after *api.SpeakerStatus) {
	if before == nil {
		before = &api.SpeakerStatus{}
	}
	if after.Error != "" && after.Error != before.Error {
		a.Log.Warn("the BGP speaker has a problem", "err", after.Error)
	}
	for _, session := range after.Sessions {
		var old api.BGPSession
		isSame := func(other api.BGPSession) bool { return other.Address == session.Address }
		if i := slices.IndexFunc(before.Sessions, isSame); i >= 0 {
			old = before.Sessions[i]
		}
		switch {
		case session.Established && !old.Established:
			a.Log.Info("BGP session established", "router", session.Router, "address", session.Address)
		case !session.Established && old.Established:
			a.Log.Warn("BGP session lost", "router", session.Router, "address", session.Address,
				"err", session.LastError)
		case !session.Established && session.LastError != "" && old.LastError == "":
			a.Log.Warn("cannot establish a BGP session", "router", session.Router, "address", session.Address,
				"err", session.LastError)
		}
	}
}
