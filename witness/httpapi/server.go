package httpapi

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"hash/maphash"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"path"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/alert/baseline"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/manifest"
	"github.com/quorate/quorate/witness/recovery/report"
	"github.com/quorate/quorate/witness/topology"
	"github.com/quorate/quorate/witness/zone"
)

// Backend is the witness that the API speaks for.
type Backend interface {
	// State returns the state after the last applied entry; it is immutable.
	State() *witness.State
	// Changed returns a channel that is closed when a newer state is there.
	Changed() <-chan struct{}
	// Propose commits a command, through the leader wherever it is. It returns
	// a *witness.Error: no-quorum, or what applying the command answered.
	Propose(ctx context.Context, cmd entry.Command) (witness.Result, error)
	// Barrier waits until State is linearizable; it returns a no-quorum error.
	Barrier(ctx context.Context) error
	// Renew is that of [witness.Node].
	Renew(ctx context.Context, lease int64) (ttl int64, err error)
	// SinceRenewal is that of [witness.Node].
	SinceRenewal(lease int64) (time.Duration, bool)
	// View returns what a decision would be made from now.
	View() witness.View
	// NodeInfo returns what this witness knows of itself and of the others.
	NodeInfo() NodeInfo
	// ElapsedAt is that of [witness.Node].
	ElapsedAt(t time.Time) entry.Time
}

// Options says what an API serves. Only Backend is required.
type Options struct {
	Backend Backend
	// ZoneFile returns the RFC 1035 text of a declared zone as it is served.
	ZoneFile func(zone string) (string, error)
	// NewZoneKey makes a sealed key for a DNS zone, and the order to use it; nil refuses to.
	NewZoneKey func(zone string, zsk bool) (zone.AddZoneKey, error)
	// DNSPropagation returns who fetched new DNS answers; nil if there is no DNS server.
	DNSPropagation func() []api.DNSPropagation
	// TraceDNS explains the answer to a DNS question; nil if there is no DNS server.
	TraceDNS func(name, typ string, client netip.Addr) (*api.DNSTrace, error)
	Metrics  http.Handler // served at /metrics
	// ConfigChecks are made of a configuration before it gets into the log.
	ConfigChecks manifest.Checks
	// QnetdInfo describes the port for corosync; nil if there is none.
	QnetdInfo func() api.QnetdInfo
	// ZoneWarnings returns what deserves attention in the zones of a configuration without faults.
	ZoneWarnings func(*witness.Config) []host.ValidationError
	// Membership changes the set of witnesses; nil refuses to.
	Membership Membership
	// Drift compares the witnesses; nil compares nothing.
	Drift DriftDetector
	// Conditions returns those that hold in a view, as [condition.Evaluator.Evaluate] does, with all that a tracker adds; nil finds
	// those that follow from Backend and Drift.
	Conditions func(ctx context.Context, v witness.View, healths map[string]health.Health) []alert.Condition
	// EvaluateHealth is [condition.Evaluator.EvaluateChanged], with all that a tracker adds; nil judges every cluster each time.
	EvaluateHealth func(witness.View) ([]health.Health, []alert.Condition)
	// Hardware looks at the machine under this witness; nil looks at none.
	Hardware func() hw.Report
	// QuotaUsage says how full the ports of this witness are; may be nil.
	QuotaUsage func() []connlimit.Usage
	// Updater takes new versions of the machine; nil if it is no appliance.
	Updater Updater
	// Appliance has the settings of the machine; nil if it is none.
	Appliance Appliance
	// Secrets seals what must not be in the log in clear; nil leaves it as it is.
	Secrets SecretSealer
	// DeriveKey returns a secret that is the same on all witnesses. If it is nil, leases have no failsafe mode.
	DeriveKey func(purpose string) ([]byte, error)
	// CertIssuer signs certificates; nil refuses to.
	CertIssuer CertIssuer
	// Audit is the archive of the history; nil if there is none.
	Audit AuditArchive
	// Sign signs a text, which may name the key, in the name of the witness; it
	// returns the id of the key and the signature in base64. Nil: nothing is signed.
	Sign func(text func(key string) []byte) (key, sig string)
	// SignedReport returns a report with the signatures of the witnesses; nil makes none.
	SignedReport func(context.Context, report.Options) (*report.Signed, error)
	// FenceWarnings returns what this witness found about the fence devices of a
	// host when it last looked; nil knows of nothing.
	FenceWarnings func(host string) []string
	// TestHostFencing asks the fence devices of a host whether they could power it off
	// now, from this witness; nil refuses to.
	TestHostFencing func(ctx context.Context, host string) (api.FenceTest, error)
	// TestFenceDevices asks fence devices of a configuration that need not hold, from this witness, whether they could switch
	// their machines off; nil asks none.
	TestFenceDevices func(ctx context.Context, cfg *witness.Config, names []string) map[string]api.DeviceTest
	// Receivers tries those who are told of alerts; nil tries none.
	Receivers ReceiverTester
	// Checker makes the synthetic checks; nil makes none.
	Checker Checker
	// Baselines describes what is normal for all that has a name, as far as sees allows; nil keeps none.
	Baselines func(ctx context.Context, name string, sees func(cluster, host string) bool) baseline.Report
	// Authenticator tells who asks; nil = everybody may do everything.
	Authenticator Authenticator
	// Sessions signs browsers in; nil signs none in. It needs Access.
	Sessions SessionManager
	// AdvertiseURL is the URL of this API that clients are told.
	AdvertiseURL string
	// CheckReplayed returns an error while principals may be declared in what a starting witness has not applied; may be nil.
	CheckReplayed func(context.Context) error
	// ServingContext returns a context that is cancelled, with the reason as its cause, while the state of this
	// witness must not be served. It may be nil.
	ServingContext func() context.Context
	// AuthenticateRoleChecks makes the checks of load balancers need a principal too.
	AuthenticateRoleChecks bool
	// Backups makes backups; nil makes none.
	Backups Backups
	// Plans asks endpoints, and keeps aborts while there is no leader; nil does neither.
	Plans PlanRunner
	// OnRenewalRejected is told of a renewal, from ip:port, for which there was no budget; may be nil.
	OnRenewalRejected func(remote, principal, why string)
	// OnRenewal is told that a member on a host has called, and within which time it calls again; may be nil.
	OnRenewal func(host string, within time.Duration)
	// CORSOrigins are those whose pages may read, such as https://status.example.org.
	CORSOrigins []string
	Log         *slog.Logger // default: discard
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
	b         Backend
	opts      Options
	log       *slog.Logger
	mux       *http.ServeMux
	places    places
	watchers  atomic.Int64 // reads that wait for a change
	told      told
	kept      kept
	surveys   surveys
	forecasts forecast.Cache
	playing   sync.Mutex // held for a forecast: many at once would keep the log and the leases from the processors

	validating sync.Mutex // limits the memory that readers can take by validating configurations

	entries   connlimit.RateLimiter // see admitEntry
	positions positions
	uptimes   uptimes
	mapped    atomic.Pointer[topology.Analysis] // of the latest configuration that a map was made of

	secret string // of the tokens against forgery

	schemas huma.Registry

	routes map[string]operation // by method and path

	// route makes mux, schemas and routes, once. The description of a hundred
	// operations takes a while on a small machine, and a vote need not wait for it.
	route func()
}

var _ http.Handler = (*API)(nil)

// New returns the API of a witness.
func New(opts Options) *API {
	a := &API{b: opts.Backend, opts: opts, log: opts.Log, mux: http.NewServeMux(), places: places{of: map[string]int{}}, routes: map[string]operation{}}
	if a.log == nil {
		a.log = slog.New(slog.DiscardHandler)
	}
	if a.opts.Conditions == nil {
		a.opts.Conditions = a.ownConditions
	}
	a.told.seed, a.secret = maphash.MakeSeed(), rand.Text()
	a.entries.Rate = entriesPerSecond
	a.entries.Burst = entryBurst
	a.route = sync.OnceFunc(a.describe)
	return a
}

// describe registers all operations.
func (a *API) describe() {
	cfg := huma.DefaultConfig("Quorate witness", a.b.NodeInfo().Version)
	cfg.DocsPath, cfg.SchemasPath = "", "" // a documentation page would need a CDN
	cfg.CreateHooks = nil                  // no $schema links in answers
	cfg.Transformers = []huma.Transformer{a.ownErrors}
	cfg.Components.Schemas = huma.NewMapRegistry("#/components/schemas/", schemaName)
	cfg.Components.Schemas.RegisterTypeAlias(reflect.TypeFor[api.Duration](), reflect.TypeFor[float64]())
	cfg.OpenAPIPath = "" // see publish
	h := humago.New(a.mux, cfg)
	a.publish(h)
	a.servePage()
	h.UseMiddleware(a.around)
	a.schemas = h.OpenAPI().Components.Schemas
	for tag, rows := range a.operations() {
		for _, op := range rows {
			a.routes[op.route] = op
			op.serve(a, h, &op, tag)
			if op.probe { // HAProxy's option httpchk asks with OPTIONS
				options := "OPTIONS" + strings.TrimPrefix(op.route, "GET")
				a.routes[options] = op
				a.mux.HandleFunc(options, a.asGet)
			}
		}
	}
	a.mux.HandleFunc("/", a.notFound)
	a.schemas.Schema(reflect.TypeFor[api.LiveEvent](), true, "") // the framework does not see into streams
	schemas := a.schemas.Map()
	delete(schemas, "ErrorModel") // the framework's own errors, which nobody gets to see
	delete(schemas, "ErrorDetail")
}

// ServeHTTP answers one request. Every answer says which witness gave it, at
// which log index, and how many seconds ago it had contact with a quorum.
func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	a.route()
	setMetaHeaders(w.Header(), a.meta(a.b.State()))
	w.Header().Set("Cache-Control", "no-store")
	dw := &deadlineWriter{ResponseWriter: w, ctl: http.NewResponseController(w)}
	r, c := withCaller(w, followEvents(r))
	defer func() { a.journal(r, dw.status) }()
	defer a.survive(dw, r)
	if a.shareWith(dw, r) {
		return
	}
	if a.opts.ServingContext != nil && r.URL.Path != "/healthz" {
		// This comes before authentication, which would also use the state.
		serving := a.opts.ServingContext()
		if err := context.Cause(serving); err != nil {
			a.refuse(dw, r, &entry.Error{Code: entry.CodeNoQuorum, Rule: "witness.out-of-service", Msg: err.Error()})
			return
		}
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		defer context.AfterFunc(serving, cancel)() // Streams and waiting requests end as well.
		r = r.WithContext(ctx)
	}
	if err := a.admit(c, r); err != nil {
		if c.op.routine && entry.ErrorCode(err) == entry.CodeExhausted && c.known() && a.opts.OnRenewalRejected != nil {
			a.opts.OnRenewalRejected(r.RemoteAddr, c.who.Name, "too many requests")
		}
		a.refuse(dw, r, err) // before its body was read
		return
	}
	if r.Body != nil && r.Body != http.NoBody {
		// Nobody can make this witness hold more than the operation could use.
		if err := dw.takeBody(r, cmp.Or(c.op.maxBody, maxBody)); errors.Is(err, connlimit.ErrQuotaExceeded) {
			a.refuse(dw, r, errorf(entry.CodeExhausted, "%s. Send one request at a time", err))
			return
		} else if err != nil {
			panic(http.ErrAbortHandler) // the client is too slow or gone: nobody is there to answer
		}
	}
	if p := r.URL.EscapedPath(); p != path.Clean(p) { // the router would redirect, and an empty name would turn it into another operation
		a.refuse(dw, r, errorf(entry.CodeNotFound, "the URL path %s is invalid. One of its segments is empty, `.` or `..`. Check for a missing name", p))
		return
	}
	a.mux.ServeHTTP(dw, r)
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
		// What a connection can make a witness hold before any handler has read it.
		HTTP2:    &http.HTTP2Config{MaxConcurrentStreams: 2 * maxOwn, MaxReadFrameSize: 16 << 10, MaxReceiveBufferPerConnection: 64 << 10, MaxReceiveBufferPerStream: 64 << 10, WriteByteTimeout: writeTime},
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelWarn),
	}
}
