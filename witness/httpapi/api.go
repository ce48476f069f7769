package httpapi

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"sync"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"

	"quorate/hw"
	"quorate/witness"
	"quorate/witness/lobby"
	"quorate/witness/manifest"
)

// Backend is the witness that the API speaks for.
type Backend interface {
	// State returns the state after the last applied entry; it is immutable.
	State() *witness.State
	// Changed returns a channel that is closed when a newer state is there.
	Changed() <-chan struct{}
	// Propose commits a command, through the leader wherever it is. It returns
	// a *witness.Error: no-quorum, or what applying the command answered.
	Propose(ctx context.Context, cmd witness.Command) (witness.Result, error)
	// Barrier waits until State is linearizable; it returns a no-quorum error.
	Barrier(ctx context.Context) error
	// View returns what a decision would be made from now.
	View() witness.View
	// Node returns what this witness knows of itself and of the others.
	Node() NodeInfo
}

// NodeInfo describes a witness as it sees itself.
type NodeInfo struct {
	Name    string
	Site    string
	Version string
	Role    string // leader, follower, candidate
	Leader  string // "" when none is known
	Term    uint64
	Index   uint64        // last applied entry
	Contact time.Duration // age of the last contact with a quorum
	Quorum  bool          // whether that contact is recent enough to act on
	Members []NodeMember  // all witnesses, itself included

	Heartbeat time.Duration // after which a silent leader counts as dead
}

// Lost returns for how long the witness has had no contact with a quorum; 0 if it has.
func (n *NodeInfo) Lost() time.Duration {
	if n.Quorum {
		return 0
	}
	return max(n.Contact, 1)
}

// NodeMember is one witness as another one sees it.
type NodeMember struct {
	Name    string `json:"name"`
	Peer    string `json:"peer" doc:"address of its peer port"`
	API     string `json:"api,omitempty" doc:"URL of its API, if known"`
	Version string `json:"version,omitempty" doc:"of the program that it runs, if known"`
	Alive   bool   `json:"alive" doc:"heard from lately by the witness that answers"`
	Voter   bool   `json:"voter"`
	Site    string `json:"site,omitempty" doc:"where it says that it stands"`

	Appliance bool                `json:"appliance,omitempty" doc:"it runs the appliance image, to which nobody can log in"`
	Impaired  *witness.Impairment `json:"impaired,omitempty" doc:"why it cannot be relied on, though it may answer"`

	Trips map[string]time.Duration `json:"-"` // shortest round trips that it measured lately
}

// Able says whether the witness answers, and nothing is known that keeps it from its part.
func (m *NodeMember) Able() bool { return m.Alive && m.Impaired == nil }

// Appliances returns the names of the members that have no shell.
func Appliances(members []NodeMember) (names []string) {
	for i := range members {
		if members[i].Appliance {
			names = append(names, members[i].Name)
		}
	}
	return names
}

// Options says what an API serves. Only Backend is required.
type Options struct {
	Backend Backend
	// Zone returns the RFC 1035 text of a declared zone as it is served.
	Zone func(zone string) (string, error)
	// NewZoneKey makes a sealed key for a DNS zone, and the order to use it; nil refuses to.
	NewZoneKey func(zone string, zsk bool) (witness.AddZoneKey, error)
	// Propagation returns who fetched new DNS answers; nil if there is no DNS server.
	Propagation func() []Spread
	// Trace explains the answer to a DNS question; nil if there is no DNS server.
	Trace   func(name, typ string, client netip.Addr) (*Trace, error)
	Metrics http.Handler // served at /metrics
	// Checks are made of a configuration before it gets into the log.
	Checks manifest.Checks
	// Qnetd describes the port for corosync; nil if there is none.
	Qnetd func() QnetdInfo
	// ZoneWarnings returns what deserves attention in the zones of a configuration without faults.
	ZoneWarnings func(*witness.Config) []witness.Fault
	// Membership changes the set of witnesses; nil refuses to.
	Membership Membership
	// Drift compares the witnesses; nil compares nothing.
	Drift Drift
	// Hardware looks at the machine under this witness; nil looks at none.
	Hardware func() hw.Report
	// Room says how full the ports of this witness are; may be nil.
	Room func() []lobby.Use
	// Updates takes new versions of the machine; nil if it is no appliance.
	Updates Updates
	// Appliance has the settings of the machine; nil if it is none.
	Appliance Appliance
	// Secrets seals what must not be in the log in clear; nil leaves it as it is.
	Secrets Secrets
	// Identity signs certificates; nil refuses to.
	Identity Identity
	// Audit is the archive of the history; nil if there is none.
	Audit Audit
	// Sign signs a text, which may name the key, in the name of the witness; it
	// returns the id of the key and the signature in base64. Nil: nothing is signed.
	Sign func(text func(key string) []byte) (key, sig string)
	// FenceWarnings returns what this witness found about the fence devices of a
	// host when it last looked; nil knows of nothing.
	FenceWarnings func(host string) []string
	// FenceTest asks the fence devices of a host whether they could power it off
	// now, from this witness; nil refuses to.
	FenceTest func(ctx context.Context, host string) (FenceTest, error)
	// DeclaredDevices asks fence devices of a configuration that need not hold, from this witness, whether they could switch
	// their machines off; nil asks none.
	DeclaredDevices func(ctx context.Context, cfg *witness.Config, names []string) map[string]DeviceTest
	// Access tells who asks; nil = everybody may do everything.
	Access Access
	// Replayed returns an error while principals may be declared in what a starting witness has not applied; may be nil.
	Replayed func(context.Context) error
	// ClosedRoles makes the checks of load balancers need a principal too.
	ClosedRoles bool
	// Backups makes backups; nil makes none.
	Backups Backups
	Log     *slog.Logger // default: discard
}

// Limits of the API.
const (
	maxBody     = 64 << 10         // bytes of a request other than a configuration
	maxStreams  = 256              // event streams and waiting requests at a time
	maxOwn      = maxStreams / 4   // of them, of one principal
	maxWait     = 5 * time.Minute  // how long a request may wait
	bodyTime    = 30 * time.Second // for the body of a request to arrive
	writeTime   = 30 * time.Second // for the client to take one piece of the answer
	proposeTime = 15 * time.Second
)

// API is the handler for all paths. It starts nothing; close its connections
// by ending the base context of the server.
type API struct {
	b      Backend
	opts   Options
	log    *slog.Logger
	mux    *http.ServeMux
	places places

	operation map[string]string // pattern of a path → id of its operation
	large     map[string]int64  // pattern of a path → bytes of the body, where it may have more than maxBody

	// route makes all of the above but log and places, once. The description of a hundred
	// operations takes a while on a small machine, and a vote need not wait for it.
	route func()
}

var _ http.Handler = (*API)(nil)

// New returns the API of a witness.
func New(opts Options) *API {
	a := &API{b: opts.Backend, opts: opts, log: opts.Log, mux: http.NewServeMux(), places: places{of: map[string]int{}}, operation: map[string]string{}, large: map[string]int64{}}
	if a.log == nil {
		a.log = slog.New(slog.DiscardHandler)
	}
	a.route = sync.OnceFunc(a.describe)
	return a
}

// describe registers all operations.
func (a *API) describe() {
	cfg := huma.DefaultConfig("Quorate witness", a.b.Node().Version)
	cfg.Info.Description = "One replicated decision: who may run a service, what was powered off, what DNS says, and why."
	cfg.DocsPath, cfg.SchemasPath = "", "" // a documentation page would need a CDN
	cfg.CreateHooks = nil                  // no $schema links in answers
	cfg.RejectUnknownQueryParameters = true
	cfg.Transformers = []huma.Transformer{a.ownErrors}
	h := humago.New(a.mux, cfg)
	h.UseMiddleware(plainErrors)
	a.routeStatus(h)
	a.routeMembers(h)
	a.routeDrift(h)
	a.routeHardware(h)
	a.routeUpdate(h)
	a.routeAppliance(h)
	a.routeClusters(h)
	a.routeRoles(h)
	a.routeConfig(h)
	a.routeSecrets(h)
	a.routeBackup(h)
	a.routeIdentity(h)
	a.routeFences(h)
	a.routeFenceOrders(h)
	a.routeRequests(h)
	a.routeEvents(h)
	a.routeAudit(h)
	a.routeEpoch(h)
	a.routeZones(h)
	a.routePools(h)
	a.routePrepare(h)
	a.routeTrace(h)
	a.routeForeign(h)
	a.routePropagation(h)
	a.routeZoneKeys(h)
	a.routeQnetd(h)
	a.routeAccess(h)
	a.routeHealth()
	schemas := h.OpenAPI().Components.Schemas.Map()
	delete(schemas, "ErrorModel") // the framework's own errors, which nobody gets to see
	delete(schemas, "ErrorDetail")
	for _, form := range []string{".json", ".yaml", "-3.0.json", "-3.0.yaml"} {
		a.operation["GET /openapi"+form] = "openapi"
	}
}

// ServeHTTP answers one request. Every answer says which witness gave it, at
// which log index, and how many seconds ago it had contact with a quorum.
func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	a.route()
	m := a.meta(a.b.State())
	w.Header().Set("Quorate-Node", m.Node)
	w.Header().Set("Quorate-Index", strconv.FormatUint(m.Index, 10))
	w.Header().Set("Quorate-Age", strconv.FormatFloat(m.Age, 'f', 3, 64))
	w.Header().Set("Cache-Control", "no-store")
	dw := &deadlineWriter{w, http.NewResponseController(w)}
	if r = a.identify(dw, followEvents(r)); r == nil {
		return // before its body was read
	}
	if r.Body != nil && r.Body != http.NoBody {
		if err := dw.takeBody(r, a.bodyLimit(r)); errors.Is(err, lobby.ErrFull) {
			a.refuse(dw, errorf(witness.CodeExhausted, "%s; send one at a time", err))
			return
		} else if err != nil {
			panic(http.ErrAbortHandler) // the client is too slow or gone: nobody is there to answer
		}
	}
	a.mux.ServeHTTP(dw, r)
}

// bodyLimit is how many bytes are read of a request: nobody can make this witness
// hold more than the operation could use.
func (a *API) bodyLimit(r *http.Request) int64 {
	_, pattern := a.mux.Handler(r)
	return cmp.Or(a.large[pattern], maxBody)
}

// NewServer returns a server with the limits that h wants: nothing slow or
// large can hold it up. ctx ends the event streams, so cancel it first when
// shutting down.
func NewServer(ctx context.Context, h http.Handler, log *slog.Logger) *http.Server {
	return &http.Server{
		Handler:           h,
		BaseContext:       func(net.Listener) context.Context { return ctx },
		ReadHeaderTimeout: 5 * time.Second,
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    64 << 10,
		ErrorLog:          slog.NewLogLogger(log.Handler(), slog.LevelWarn),
	}
}
