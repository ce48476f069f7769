package httpapi

import (
	"context"
	"crypto/rand"
	"errors"
	"hash/maphash"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"path"
	"sync"
	"sync/atomic"
	"time"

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
	"github.com/quorate/quorate/witness/service/risk"
	"github.com/quorate/quorate/witness/zone"
)

// Backend is the witness that the API serves.
type Backend interface {
	// State returns the immutable state after the last applied entry.
	State() *witness.State
	// Changed returns a channel that is closed when a newer state is available.
	Changed() <-chan struct{}
	// Propose commits a command through the Raft leader, wherever that is. An error is an
	// *entry.Error: either no-quorum, or the result of applying the command.
	Propose(ctx context.Context, cmd entry.Command) (witness.Result, error)
	// Barrier waits until State includes every committed entry, or returns a no-quorum error.
	Barrier(ctx context.Context) error
	// Renew renews at least one lease and waits until State is current. It returns the TTLs in
	// seconds. The TTL is 0 if a lease has ended or does not exist.
	Renew(ctx context.Context, leases ...int64) (ttls []int64, err error)
	// SinceRenewal returns the time since the last renewal of a lease. It returns false if this
	// witness is not the Raft leader, or has no such lease.
	SinceRenewal(lease int64) (time.Duration, bool)
	// View returns the input from which a decision would be made now.
	View() witness.View
	// NodeInfo returns what this witness knows about itself and the other witnesses.
	NodeInfo() NodeInfo
	// ElapsedAt converts a local time to the value that [witness.State.Elapsed] has at that time.
	ElapsedAt(t time.Time) entry.Time
}

// Options configures an API. Only Backend is required. If another component is nil, the operations
// that need it return an error, unless its comment says otherwise.
type Options struct {
	Backend Backend
	// IsOverloaded reports whether any witness has recently been short of CPU time. It may be nil.
	IsOverloaded func() bool
	// ZoneFile returns a configured zone as it is served, in RFC 1035 format.
	ZoneFile func(zone string) (string, error)
	// NewZoneKey generates an encrypted DNSSEC key for a zone, and returns the command that adds
	// it. zsk selects a zone-signing key.
	NewZoneKey func(zone string, zsk bool) (zone.AddZoneKey, error)
	// DNSPropagation returns the resolvers that have fetched changed records. It is nil if there is
	// no DNS server.
	DNSPropagation func() []api.DNSPropagation
	// TraceDNS explains the response to a DNS query. It is nil if there is no DNS server.
	TraceDNS func(name, typ string, client netip.Addr) (*api.DNSTrace, error)
	Metrics  http.Handler // Metrics is served at /metrics.
	// ConfigChecks validate a configuration before it is written to the Raft log.
	ConfigChecks manifest.Checks
	// QnetdInfo describes the port for corosync. It is nil if there is no such port.
	QnetdInfo func() api.QnetdInfo
	// ZoneWarnings returns the warnings about the zones of a valid configuration. It may be nil.
	ZoneWarnings func(*witness.Config) []host.ValidationError
	// Membership changes the set of witnesses.
	Membership Membership
	// Drift compares the witnesses with each other.
	Drift DriftDetector
	// Conditions returns the current problems, as [condition.Evaluator.Evaluate] does, with the
	// annotations of an [alert.Tracker]. If it is nil, the API derives them from Backend and Drift.
	Conditions func(ctx context.Context, v witness.View, healths map[string]health.Health) []alert.Condition
	// EvaluateHealth is [condition.Evaluator.EvaluateChanged], with the annotations of an
	// [alert.Tracker]. If it is nil, the API evaluates every cluster each time.
	EvaluateHealth func(witness.View) ([]health.Health, []alert.Condition)
	// Hardware returns the status of the machine on which this witness runs.
	Hardware func() hw.Report
	// QuotaUsage returns the usage of the quotas on this witness's ports. It may be nil.
	QuotaUsage func() []connlimit.Usage
	// Updater installs new versions of an appliance. It is nil if this witness is not an appliance.
	Updater Updater
	// Appliance manages the settings of an appliance. It is nil if this witness is not an
	// appliance.
	Appliance Appliance
	// Secrets encrypts the secrets in a configuration. If it is nil, they are stored as they are.
	Secrets SecretSealer
	// DeriveKey returns a secret that is the same on all witnesses. If it is nil, leases have no
	// failsafe mode.
	DeriveKey func(purpose string) ([]byte, error)
	// CertIssuer issues certificates and invitations.
	CertIssuer CertIssuer
	// Audit is the archive of the events.
	Audit AuditArchive
	// Sign signs a text with this witness's key. It passes the ID of the key to text, so that the
	// text can include it. It returns that ID and the signature in base64.
	Sign func(text func(key string) []byte) (key, sig string)
	// SignedReport returns a report with the signatures of the witnesses.
	SignedReport func(context.Context, report.Options) (*report.Signed, error)
	// FenceWarnings returns the warnings from this witness's last check of a host's fence devices.
	// It may be nil.
	FenceWarnings func(host string) []string
	// TestHostFencing tests from this witness whether the fence devices of a host could power it
	// off now.
	TestHostFencing func(ctx context.Context, host string) (api.FenceTest, error)
	// TestFenceDevices tests from this witness whether the named fence devices could power off
	// their machines. cfg need not be the current configuration. If it is nil, no device is tested.
	TestFenceDevices func(ctx context.Context, cfg *witness.Config, names []string) map[string]api.DeviceTest
	// SearchVMs searches a platform for virtual machines from this witness. It may be nil.
	SearchVMs VMSearcher
	// Receivers tests the receivers of alert notifications.
	Receivers ReceiverTester
	// Checker runs the synthetic health checks.
	Checker Checker
	// Routing observes the BGP sessions and the service addresses.
	Routing RoutingMonitor
	// MemberReports compares the members of clusters, and knows their logical replication slots.
	MemberReports MemberReports
	// Traffic measures the replication volume between sites.
	Traffic TrafficMeter
	// ClusterBackups returns what is known about the database backups of each cluster, by name.
	ClusterBackups func(*witness.State) map[string]api.ClusterBackups
	// HostHardware returns the hardware health of a configured host.
	HostHardware func(s *witness.State, host string) api.HostHardware
	// Baselines returns the normal values that were measured for the objects with a name, as far as
	// the filter allows the caller to read them.
	Baselines func(ctx context.Context, name string, sees func(cluster, host string) bool) baseline.Report
	// RoundTripHistory returns the round-trip times to the other witnesses during the last hour, or
	// during the last 24 hours if wholeDay is set.
	RoundTripHistory func(wholeDay bool) api.RoundTripHistoryBody
	// Risks runs the risk analysis. If it is nil, the analysis uses only the replicated state.
	Risks *risk.Runner
	// Authenticator identifies callers. If it is nil, every caller may do everything.
	Authenticator Authenticator
	// Sessions signs browsers in and out. It requires Authenticator.
	Sessions SessionManager
	// AdvertiseURL is the URL of this API that is given to clients.
	AdvertiseURL string
	// CheckReplayed returns an error while a starting witness has unapplied entries that may define
	// principals. It may be nil.
	CheckReplayed func(context.Context) error
	// ServingContext returns a context that is canceled, with the reason as its cause, while the
	// state of this witness must not be served. It may be nil.
	ServingContext func() context.Context
	// AuthenticateRoleChecks requires authentication for the role checks of load balancers too.
	AuthenticateRoleChecks bool
	// Backups creates backups of the witness cluster.
	Backups Backups
	// Plans runs the checks of dry runs, and queues aborts while there is no Raft leader. If it is
	// nil, neither happens.
	Plans PlanRunner
	// OnRenewalRejected is called when the rate limit rejects a renewal. remote has the form
	// ip:port. It may be nil.
	OnRenewalRejected func(remote, principal, why string)
	// OnRenewal is called when a member on a host has called, with the time within which its next
	// call is expected. It may be nil.
	OnRenewal func(host string, within time.Duration)
	// CORSOrigins lists the origins whose pages may read from the API, such as
	// https://status.example.org.
	CORSOrigins []string
	Log         *slog.Logger // If Log is nil, messages are discarded.
}

// These constants are the limits of the API.
const (
	maxBody    = 64 << 10 // maxBody is the default size limit of a request body, in bytes.
	maxStreams = 256      // maxStreams limits the concurrent event streams and waiting requests.
	// maxStreamsPerPrincipal is the part of maxStreams that one principal may use.
	maxStreamsPerPrincipal = maxStreams / 4
	maxWait                = 5 * time.Minute // maxWait is the longest time that a request may wait.
	// bodyReadTimeout is the time within which a request body must arrive.
	bodyReadTimeout = 30 * time.Second
	// writeTimeout is the time within which the client must accept each piece of a response.
	writeTimeout = 30 * time.Second
	// proposeTimeout limits one proposal or one linearizable read.
	proposeTimeout = 15 * time.Second
)

// API is the HTTP handler for all paths. It has nothing to start or stop. To close its streams,
// cancel the base context of the server.
type API struct {
	backend     Backend
	opts        Options
	log         *slog.Logger
	mux         *http.ServeMux
	slots       slotPool
	watchers    atomic.Int64 // watchers counts the reads that are waiting for a change.
	etags       etagHistory
	listCache   clusterListCache
	healthCache healthSnapshotCache
	forecasts   forecast.Cache
	// forecastMu is held while a forecast is computed. Many concurrent forecasts would take the CPU
	// from the Raft log and the lease renewals.
	forecastMu sync.Mutex
	// whatIfMu does the same for what-if analyses, which must not delay the status.
	whatIfMu     sync.Mutex
	whatIfTrials forecast.TrialCache

	validateMu sync.Mutex // validateMu limits the memory that readers can use by validating configurations.

	entryLimiter connlimit.RateLimiter // entryLimiter is used by [API.admitEntry].
	positions    positionBatcher
	uptimes      uptimeTracker
	// topologyCache is the analysis of the latest configuration for which a map was requested.
	topologyCache atomic.Pointer[cachedTopology]

	csrfSecret string // csrfSecret is the random input of CSRF tokens.

	routes map[string]operation // routes is keyed by "METHOD /path".

	// ensureRoutes fills mux and routes on its first call, so that a vote does not have to wait for
	// that at startup.
	ensureRoutes func()
}

var _ http.Handler = (*API)(nil)

// New returns the API of a witness.
func New(opts Options) *API {
	a := &API{
		backend: opts.Backend,
		opts:    opts,
		log:     opts.Log,
		mux:     http.NewServeMux(),
		slots:   slotPool{byPrincipal: map[string]int{}},
		routes:  map[string]operation{},
	}
	if a.log == nil {
		a.log = slog.New(slog.DiscardHandler)
	}
	if a.opts.Conditions == nil {
		a.opts.Conditions = a.defaultConditions
	}
	if a.opts.Risks == nil {
		a.opts.Risks = risk.NewRunner(risk.Sources{})
	}
	a.etags.seed, a.csrfSecret = maphash.MakeSeed(), rand.Text()
	a.entryLimiter.Rate = entriesPerSecond
	a.entryLimiter.Burst = entryBurst
	a.ensureRoutes = sync.OnceFunc(a.registerRoutes)
	return a
}

// ServeHTTP authenticates a request, reads its body within the limits, and passes it to its
// operation. Every response has headers with the name of the witness, its log index, and the
// seconds since its last contact with a quorum.
func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	a.ensureRoutes()
	setMetaHeaders(w.Header(), a.metaOf(a.backend.State()))
	if a.opts.IsOverloaded != nil && a.opts.IsOverloaded() {
		w.Header().Set(api.HeaderOverloaded, "true")
	}
	w.Header().Set("Cache-Control", "no-store")
	dw := &deadlineWriter{ResponseWriter: w, ctl: http.NewResponseController(w)}
	r, c := withCaller(w, rewriteFollowRequest(r))
	defer func() { a.logRequest(r, dw.status) }()
	defer a.recoverPanic(dw, r)
	if a.handleCORS(dw, r) {
		return
	}
	if a.opts.ServingContext != nil && r.URL.Path != "/healthz" {
		// This comes before authentication, which would also use the state.
		serving := a.opts.ServingContext()
		if err := context.Cause(serving); err != nil {
			a.writeError(dw, r, &entry.Error{
				Code: entry.CodeNoQuorum,
				Rule: "witness.out-of-service",
				Msg:  err.Error(),
			})
			return
		}
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		defer context.AfterFunc(serving, cancel)() // Streams and waiting requests end as well.
		r = r.WithContext(ctx)
	}
	if err := a.admitRequest(c, r); err != nil {
		// The routine operations are those that agents repeat every few seconds, such as lease
		// renewals. Report a rate-limited one, so that its host is not fenced for a miss that the
		// witness caused.
		isRateLimitedRenewal := c.op.routine && entry.ErrorCode(err) == entry.CodeExhausted
		if isRateLimitedRenewal && c.isAuthenticated() && a.opts.OnRenewalRejected != nil {
			a.opts.OnRenewalRejected(r.RemoteAddr, c.identity.Name, "too many requests")
		}
		a.writeError(dw, r, err) // The body has not been read.
		return
	}
	if r.Body != nil && r.Body != http.NoBody {
		// No client can make this witness buffer more than the operation could use.
		if err := dw.bufferBody(r, c.op.bodyLimit()); errors.Is(err, connlimit.ErrQuotaExceeded) {
			a.writeError(dw, r, errorf(entry.CodeExhausted, "%s", err))
			return
		} else if err != nil {
			panic(http.ErrAbortHandler) // The client is too slow or has disconnected, so it gets no response.
		}
	}
	// The router would redirect such a path, and an empty name could then select another operation.
	if p := r.URL.EscapedPath(); p != path.Clean(p) {
		a.writeError(dw, r, errorf(entry.CodeNotFound,
			"the URL path is invalid, because a segment is empty or is `.` or `..`. Check for a missing name in %s", p))
		return
	}
	a.mux.ServeHTTP(dw, r)
}

// NewServer returns an HTTP server for h, with limits that keep slow or large requests from
// blocking it. Canceling ctx ends the event streams, so cancel it first when shutting down.
func NewServer(ctx context.Context, h http.Handler, log *slog.Logger) *http.Server {
	return &http.Server{
		Handler:           h,
		BaseContext:       func(net.Listener) context.Context { return ctx },
		ReadHeaderTimeout: 5 * time.Second,
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    64 << 10,
		// These settings limit the memory that a connection can use before any handler has read
		// from it.
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams:          2 * maxStreamsPerPrincipal,
			MaxReadFrameSize:              16 << 10,
			MaxReceiveBufferPerConnection: 64 << 10,
			MaxReceiveBufferPerStream:     64 << 10,
			WriteByteTimeout:              writeTimeout,
		},
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelWarn),
	}
}
