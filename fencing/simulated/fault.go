package simulated

import (
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/retry"
)

// Fault is a way in which the BMC misbehaves.
type Fault string

// These are the faults of a BMC and its systems. Several can be active at once. In the
// descriptions, an action is a power command.
const (
	// StallConnect accepts connections, but never starts the TLS handshake.
	StallConnect Fault = "stall-connect"
	StallTLS     Fault = "stall-tls" // StallTLS completes the TLS handshake, but never responds.
	// StallPost executes an action, but never responds to it. Reads still work.
	StallPost Fault = "stall-post"
	// StallAfterPost executes and acknowledges an action, and then stops responding.
	StallAfterPost Fault = "stall-after-post"
	// VanishAfterPost executes and acknowledges an action, and then drops every connection.
	VanishAfterPost Fault = "vanish-after-post"
	// Unauthorized responds with 401 to every request that needs a login.
	Unauthorized Fault = "unauthorized"
	Forbidden    Fault = "forbidden" // Forbidden responds with 403 to actions.
	// ConflictWhenOff responds with 409 to ForceOff if the system is off, like iDRAC.
	ConflictWhenOff Fault = "conflict-when-off"
	// BadRequestWhenOff responds with 400 to ForceOff if the system is off, like iLO.
	BadRequestWhenOff Fault = "bad-request-when-off"
	// RefuseIfMatch responds with 412 to actions that have an If-Match header, like iDRAC10.
	RefuseIfMatch Fault = "refuse-if-match"
	// RequireIfMatch responds with 428 to actions without the current ETag in If-Match.
	RequireIfMatch Fault = "require-if-match"
	// RequireIfMatch412 is like RequireIfMatch, but responds with 412.
	RequireIfMatch412 Fault = "want-if-match-412"
	// ServerError responds with 500 to actions, and does not execute them.
	ServerError Fault = "server-error"
	// ErrorButActs responds with 500 to actions, but executes them.
	ErrorButActs  Fault = "error-but-acts"
	IgnoreActions Fault = "lie" // IgnoreActions responds with 204 to actions, but does not execute them.
	// StuckPoweringOff makes a system stay in the state PoweringOff.
	StuckPoweringOff Fault = "stuck-powering-off"
	StatePaused      Fault = "state-paused" // StatePaused reports the PowerState Paused.
	StateNull        Fault = "state-null"   // StateNull reports the PowerState null.
	// EmptyBody responds with 200 and no body to reads while the power state changes.
	EmptyBody Fault = "empty-body"
	// EmptyBodyAlways responds with 200 and no body to every read of a system.
	EmptyBodyAlways Fault = "empty-body-always"
	// NoForceOff omits ForceOff from the listed reset types, and refuses it.
	NoForceOff   Fault = "no-force-off"
	NoResetTypes Fault = "no-values"   // NoResetTypes lists no reset types at all.
	ReportsOff   Fault = "reports-off" // ReportsOff reports Off while the machine is running.
	// FlickersOff reports Off on every second read while the machine is running.
	FlickersOff  Fault = "flickers-off"
	SessionsFull Fault = "sessions-full" // SessionsFull responds with 503 to a session login.
	NoSessions   Fault = "no-sessions"   // NoSessions omits the links to sessions from the service root.
	// ConflictOnPowerOn responds with 409 to the first two On commands after a power-off, like
	// iDRAC10.
	ConflictOnPowerOn Fault = "conflict-on-on"
	// SessionLost drops all sessions at the first action, and responds with 401 to their tokens.
	SessionLost Fault = "session-lost"
	// AcceptTask responds to actions with 202 and a task, and executes them.
	AcceptTask Fault = "accept-task"
	// TaskFails responds to actions with 202 and a task, but does not execute them.
	TaskFails Fault = "task-fails"
	// Unavailable responds with 503 to every request that needs a login.
	Unavailable   Fault = "unavailable"
	SlowResponses Fault = "slow-answers" // SlowResponses delays every response by Config.ResponseDelay.
	// JustRestarted reports Off while the machine is running, and a LastResetTime that shows that
	// the BMC has just restarted.
	JustRestarted Fault = "just-restarted"
	// ReportsStarting reports Off and the status Starting while the machine is running.
	ReportsStarting Fault = "says-starting"
	// RedirectSlash responds with 308 to every path without a trailing slash, like iLO. The
	// redirect adds the slash, and names the BMC by its IP address.
	RedirectSlash Fault = "redirect-slash"
	RedirectPort  Fault = "redirect-port" // RedirectPort responds with a 308 redirect to another port.
	// NoAccounts responds with 200 and an empty list instead of the account resources.
	NoAccounts Fault = "no-accounts"
	// SessionStale is like SessionLost, but always responds with 429 to the old tokens.
	SessionStale Fault = "session-stale"

	// NoResetTime omits LastResetTime from the manager, as many real BMCs do.
	NoResetTime Fault = "no-reset-time"
	// RestartedWithOldClock reports a new LastResetTime that is hours old: the BMC restarted
	// with a saved clock, and synchronized its clock afterwards.
	RestartedWithOldClock Fault = "restarted-with-old-clock"
)

// AllFaults returns every fault: those of systems in the order of their declaration, followed by
// those of PDUs.
func AllFaults() []Fault {
	return append([]Fault{
		StallConnect, StallTLS, StallPost, StallAfterPost, VanishAfterPost, Unauthorized, Forbidden, ConflictWhenOff,
		BadRequestWhenOff, RefuseIfMatch, RequireIfMatch, RequireIfMatch412, ServerError, ErrorButActs, IgnoreActions,
		StuckPoweringOff, StatePaused,
		StateNull, EmptyBody, EmptyBodyAlways, NoForceOff, NoResetTypes, ReportsOff, FlickersOff, SessionsFull,
		NoSessions, ConflictOnPowerOn,
		SessionLost, AcceptTask, TaskFails, Unavailable, SlowResponses, JustRestarted, ReportsStarting, RedirectSlash,
		RedirectPort, NoAccounts, SessionStale,
		NoResetTime, RestartedWithOldClock,
	}, pduFaults()...)
}

// SetFaults replaces the active faults, and makes a BMC that has vanished or stalled reachable
// again. Without arguments, it makes the BMC healthy. If a fault is unknown, it returns an error
// and changes nothing.
func (b *BMC) SetFaults(faults ...Fault) error {
	for _, f := range faults {
		if !slices.Contains(AllFaults(), f) {
			return fmt.Errorf("simulated BMC: unknown fault %q. The available faults are %v", f, AllFaults())
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.faults = map[Fault]bool{}
	for _, f := range faults {
		b.faults[f] = true
	}
	b.vanishedAfterPost = false
	b.stalledAfterPost = false
	b.notifyFaultsChanged()
	return nil
}

// ActiveFaults returns the faults that are set, sorted.
func (b *BMC) ActiveFaults() []Fault {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Sorted(maps.Keys(b.faults))
}

// SetPowerDelay changes the time that a machine takes to power off or on.
func (b *BMC) SetPowerDelay(d time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.powerDelay = d
}

// ConnectionCount returns the number of connections accepted so far.
func (b *BMC) ConnectionCount() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.connections
}

// notifyFaultsChanged wakes every goroutine that waits for the faults to change. The caller must
// hold b.mu.
func (b *BMC) notifyFaultsChanged() {
	close(b.faultsChanged)
	b.faultsChanged = make(chan struct{})
}

// hasFault reports whether f is active. The caller must not hold b.mu.
func (b *BMC) hasFault(f Fault) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.faults[f]
}

// hasVanished reports whether VanishAfterPost has taken effect. The caller must not hold b.mu.
func (b *BMC) hasVanished() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.vanishedAfterPost
}

// waitWhileStalled blocks until stalled returns false or done is closed. It calls stalled with b.mu
// held, at the start and whenever the faults change.
func (b *BMC) waitWhileStalled(done <-chan struct{}, stalled func() bool) {
	for {
		b.mu.Lock()
		wait, changed := stalled(), b.faultsChanged
		b.mu.Unlock()
		if !wait {
			return
		}
		select {
		case <-changed:
		case <-done:
			return
		}
	}
}

// withStallFaults wraps a handler with the faults that delay, stall or drop every request.
func (b *BMC) withStallFaults(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b.waitWhileStalled(r.Context().Done(), func() bool { return b.faults[StallTLS] || b.stalledAfterPost })
		if b.hasFault(SlowResponses) {
			retry.Sleep(r.Context(), b.config.ResponseDelay)
		}
		if b.hasVanished() || r.Context().Err() != nil {
			panic(http.ErrAbortHandler) // This drops a connection that was already open.
		}
		next.ServeHTTP(w, r)
	})
}

// faultListener counts the accepted connections, and wraps each in a faultConn.
type faultListener struct {
	net.Listener
	bmc *BMC
}

func (g *faultListener) Accept() (net.Conn, error) {
	c, err := g.Listener.Accept()
	if err != nil {
		return nil, err
	}
	g.bmc.mu.Lock()
	g.bmc.connections++
	g.bmc.mu.Unlock()
	return &faultConn{Conn: c, bmc: g.bmc, closed: make(chan struct{})}, nil
}

// faultConn is a connection that simulates faults below TLS. Its reads block while StallConnect is
// active, and return io.EOF once the BMC has vanished.
type faultConn struct {
	net.Conn
	bmc    *BMC
	once   sync.Once
	closed chan struct{}
}

func (c *faultConn) Read(p []byte) (int, error) {
	c.bmc.waitWhileStalled(c.closed, func() bool { return c.bmc.faults[StallConnect] })
	if c.bmc.hasVanished() {
		return 0, io.EOF
	}
	return c.Conn.Read(p)
}

func (c *faultConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}
