// Package monitor shows whether clients are routed to the primaries. On each witness, it checks the
// service addresses, and fetches the BGP sessions and the check results of the other witnesses.
// None of this data is in the Raft log, and no failover depends on it.
//
// monitor.go and checks.go collect the reports. status.go and conditions.go derive the status and
// the alert conditions from them. The user guide is docs/guides/client-routing.md.
package monitor

import (
	"context"
	"encoding/json"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
)

// RPCMethod names the call with which one witness fetches the report of another.
const RPCMethod = "routing.report"

const (
	pollInterval = time.Second
	callTimeout  = 2 * time.Second
	// maxReportAge is the time without a response after which the state of a witness is unknown.
	maxReportAge = 5 * time.Second
	// checkNowTimeout limits how long a request waits for new check results.
	checkNowTimeout = 10 * time.Second
)

// Monitor observes the routing on one witness. The exported fields must be set before first use.
// Its methods are safe for concurrent use.
type Monitor struct {
	Node witness.Node
	// Speaker returns the status of this witness's BGP speaker. It must not block.
	Speaker func() api.SpeakerStatus
	// CheckAddress checks once whether a member of a cluster answers at a service address.
	CheckAddress func(ctx context.Context, s *witness.State, cluster, member string, a netip.Addr) api.AddressCheck

	mu       sync.Mutex
	checks   map[netip.Addr]*localCheck
	reports  map[string]*report // reports has the latest report of each witness. A report is immutable.
	fetching map[string]bool    // fetching has the witnesses to which a periodic call is in progress.
	// firstSeen has the time at which each current problem appeared, by the subject of its
	// condition.
	firstSeen map[string]time.Time

	jobs panics.Jobs
}

// request is the request of [RPCMethod].
type request struct {
	// CheckClusters names the clusters whose addresses must be checked again before the response.
	CheckClusters []string `json:"check_clusters,omitempty"`
}

// report is the response of [RPCMethod]. It has ages instead of times, because the clocks of the
// witnesses may differ.
type report struct {
	Speaker api.SpeakerStatus          `json:"speaker"`
	Checks  map[netip.Addr]checkResult `json:"checks,omitempty"`

	receivedAt time.Time
	routes     map[netip.Addr]api.AnnouncedRoute // routes is an index of Speaker.Routes.
	// requestState is the state of this witness when it requested the report. settledState is the
	// requestState of the previous report, so the speaker has had time to announce its routes.
	requestState, settledState *witness.State
}

// isConfigured reports whether there is anything to monitor.
func isConfigured(cfg *witness.Config) bool {
	return len(cfg.Routers) > 0 || len(cfg.ClusterFeatures().ServiceAddresses) > 0
}

// listWitnesses returns the names of all witnesses in alphabetical order.
func listWitnesses(v witness.View) []string {
	return slices.Sorted(slices.Values(slices.Concat(v.Voters, v.NonVoters)))
}

// Run checks the service addresses and fetches the reports of all witnesses until ctx is canceled.
// Without routers and service addresses, it only waits for a new configuration.
func (m *Monitor) Run(ctx context.Context) error {
	defer m.jobs.Wait()
	var idleConfig *witness.Config
	for ctx.Err() == nil {
		changed := m.Node.Changed()
		if cfg := m.Node.State().Config; cfg != idleConfig && !isConfigured(cfg) {
			idleConfig = cfg
			m.forgetAll()
		} else if cfg != idleConfig {
			v := m.Node.View()
			m.startDueChecks(ctx, v)
			m.startFetches(ctx, v)
			retry.Sleep(ctx, pollInterval)
			continue
		}
		select {
		case <-ctx.Done():
		case <-changed:
		}
	}
	return nil
}

func (m *Monitor) forgetAll() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.checks = nil
	m.reports = nil
	m.firstSeen = nil
}

// HandleRPC serves [RPCMethod].
func (m *Monitor) HandleRPC(ctx context.Context, _ string, raw []byte) ([]byte, error) {
	var req request
	if err := json.Unmarshal(raw, &req); err != nil {
		return nil, err
	}
	if len(req.CheckClusters) > 0 {
		m.awaitNewResults(ctx, req.CheckClusters)
	}
	return json.Marshal(report{Speaker: m.Speaker(), Checks: m.localResults()})
}

// startFetches starts a call to every witness that has no call in progress, including this one.
func (m *Monitor) startFetches(ctx context.Context, v witness.View) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.fetching == nil {
		m.fetching = map[string]bool{}
	}
	witnesses := listWitnesses(v)
	// The last report of a removed witness would keep two old states in memory forever.
	maps.DeleteFunc(m.reports, func(name string, _ *report) bool { return !slices.Contains(witnesses, name) })
	for _, name := range witnesses {
		if m.fetching[name] {
			continue
		}
		m.fetching[name] = true
		m.jobs.Go(func() {
			defer func() {
				m.mu.Lock()
				defer m.mu.Unlock()
				delete(m.fetching, name)
			}()
			m.fetchReport(ctx, name, request{}, callTimeout)
		})
	}
}

// fetchReport stores the report of the named witness. If the call fails, the previous report
// expires after maxReportAge.
func (m *Monitor) fetchReport(ctx context.Context, name string, req request, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	raw, _ := json.Marshal(req) // A request has only strings, so encoding cannot fail.
	state := m.Node.State()
	raw, err := m.Node.Call(ctx, name, RPCMethod, raw)
	r := &report{receivedAt: time.Now(), routes: map[netip.Addr]api.AnnouncedRoute{}}
	if err != nil || json.Unmarshal(raw, r) != nil {
		return
	}
	for _, route := range r.Speaker.Routes {
		r.routes[parseAddress(route.Address)] = route
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.reports == nil {
		m.reports = map[string]*report{}
	}
	r.requestState, r.settledState = state, state
	if previous := m.reports[name]; previous != nil {
		r.settledState = previous.requestState
	}
	m.reports[name] = r
}

// observe returns the view with the recent reports.
func (m *Monitor) observe(v witness.View) *observation {
	o := &observation{View: v, witnesses: listWitnesses(v), reports: map[string]*report{}, now: time.Now()}
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, r := range m.reports {
		if o.now.Sub(r.receivedAt) < maxReportAge {
			o.reports[name] = r
		}
	}
	return o
}

// Status returns the routing of the clusters for which include returns true, from the latest
// reports. It returns the speakers, the routers and the anycast addresses only if include("") is
// true. It does not wait for the network, and works without a quorum.
func (m *Monitor) Status(v witness.View, include func(cluster string) bool) api.Routing {
	return m.observe(v).buildStatus(include)
}

// Routers returns the routers of a configuration with their sessions. The configuration need not
// have been applied.
func (m *Monitor) Routers(s *witness.State) []api.RouterStatus {
	v := m.Node.View()
	v.State = s
	return m.observe(v).listRouters()
}

// CheckNow is like [Monitor.Status], but first makes all witnesses check the included addresses.
// The result of a witness that does not finish in time is unknown.
func (m *Monitor) CheckNow(ctx context.Context, include func(cluster string) bool) api.Routing {
	startedAt := time.Now()
	v := m.Node.View()
	var req request
	for i := range v.State.Config.Clusters {
		if c := &v.State.Config.Clusters[i]; len(c.ServiceAddresses) > 0 && include(c.Name) {
			req.CheckClusters = append(req.CheckClusters, c.Name)
		}
	}
	var calls panics.Group
	for _, name := range listWitnesses(v) {
		calls.Go(func() { m.fetchReport(ctx, name, req, checkNowTimeout+callTimeout) })
	}
	calls.Wait()
	o := m.observe(m.Node.View())
	o.oldestCheck = startedAt
	return o.buildStatus(include)
}

// parseAddress parses an IP address that has been validated.
func parseAddress(text string) netip.Addr {
	address, _ := netip.ParseAddr(text)
	return address.Unmap()
}
