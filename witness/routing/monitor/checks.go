package monitor

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/routing"
)

const (
	checkInterval = 10 * time.Second
	// retryInterval applies after a failure, and for fastRetryTime after the primary has changed.
	retryInterval = 2 * time.Second
	fastRetryTime = time.Minute
	// maxResultAge allows for checks that wait for their turn.
	maxResultAge = 2 * time.Minute
	// maxRunningChecks limits the connections and goroutines of the checks.
	maxRunningChecks = 128
)

// target is the primary to which a service address should lead. A result is valid only for its
// target.
type target struct {
	Cluster string `json:"cluster"`
	Member  string `json:"member,omitempty"` // Member is empty if the cluster has no working primary.
	Epoch   uint64 `json:"epoch"`
}

func targetOf(s *witness.State, c *cluster.Cluster) target {
	return target{Cluster: c.Name, Member: s.CurrentPrimary(c), Epoch: c.Epoch}
}

// checkResult is the result of one check, with the primary that the witness expected.
type checkResult struct {
	api.AddressCheck
	Target target `json:"target"`
}

// localCheck is this witness's check of one address. Monitor.mu guards it.
type localCheck struct {
	target      target
	targetSince time.Time
	result      checkResult
	startedAt   time.Time // startedAt is the start of the check that produced result, or zero.
	requestedAt time.Time // requestedAt is when a user last requested a new result.
	isRunning   bool
	// hasConnected is true if the address has ever accepted a connection from this process.
	hasConnected bool
}

func (c *localCheck) isDue(now time.Time) bool {
	if c.result.Target != c.target || c.startedAt.Before(c.requestedAt) {
		return true
	}
	isSettling := c.result.Result == api.AddressUnknown && now.Sub(c.targetSince) < fastRetryTime
	if isSettling || c.result.Result == api.AddressFailed {
		return now.Sub(c.startedAt) >= retryInterval
	}
	return now.Sub(c.startedAt) >= checkInterval
}

// startDueChecks starts the checks that are due, the oldest first, and forgets removed addresses.
func (m *Monitor) startDueChecks(ctx context.Context, v witness.View) {
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	checks := make(map[netip.Addr]*localCheck, len(m.checks))
	var due []netip.Addr
	running := 0
	for _, c := range v.State.Clusters() {
		for _, configured := range c.Spec.ServiceAddresses {
			address := parseAddress(configured.Address)
			check := m.checks[address]
			if check == nil {
				check = &localCheck{}
			}
			checks[address] = check
			if current := targetOf(v.State, c); check.target != current {
				check.target = current
				check.targetSince = now
			}
			if check.isRunning {
				running++
			} else if check.isDue(now) {
				due = append(due, address)
			}
		}
	}
	m.checks = checks
	slices.SortFunc(due, func(a, b netip.Addr) int { return checks[a].startedAt.Compare(checks[b].startedAt) })
	for _, address := range due[:min(len(due), max(0, maxRunningChecks-running))] {
		check := checks[address]
		check.isRunning = true
		expected := check.target
		m.jobs.Go(func() { m.runCheck(ctx, v, address, expected, check) })
	}
}

// runCheck checks an address once, and stores the result in check.
func (m *Monitor) runCheck(ctx context.Context, v witness.View, address netip.Addr, t target, check *localCheck) {
	startedAt := time.Now()
	result := api.AddressCheck{Result: api.AddressUnknown, Text: "the check has crashed. Report this as a bug"}
	defer func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		isSilent := result.Failure == api.FailureNoResponse
		if !isSilent && result.Result != api.AddressUnknown {
			check.hasConnected = true
		}
		if isSilent && !check.hasConnected && mayLackRoute(v, m.Node.Name(), address) {
			result.Result = api.AddressUnknown
			result.Failure = ""
			result.Text = "this witness gets no response from the address, but clients may still reach it. The " +
				"witness may lack a route, because no BGP router is configured for its site"
		}
		check.result = checkResult{result, t}
		check.startedAt = startedAt
		check.isRunning = false
	}()
	switch {
	case v.NoQuorumFor > 0:
		result.Text = "the witness has no quorum, so it does not know the current primary"
	case t.Member == "":
		result.Text = noPrimaryText
	default:
		result = m.CheckAddress(ctx, v.State, t.Cluster, t.Member, address)
	}
}

// mayLackRoute reports whether a BGP address is announced only at other sites than that of the
// named witness. That is usual for a witness at a third site, whose network has no clients.
func mayLackRoute(v witness.View, name string, address netip.Addr) bool {
	_, isBGP := v.State.Routing.Route(address)
	site := siteOf(v, name)
	servesSite := func(r routing.RouterSpec) bool { return r.Site == "" || r.Site == site }
	return isBGP && site != "" && !slices.ContainsFunc(v.State.Config.Routers, servesSite)
}

// siteOf returns the site of a witness, or "" if it is unknown.
func siteOf(v witness.View, name string) string {
	for _, w := range v.State.Config.Witnesses {
		if w.Name == name && w.Site != "" {
			return w.Site
		}
	}
	return v.Sites[name]
}

// localResults returns the latest results of this witness.
func (m *Monitor) localResults() map[netip.Addr]checkResult {
	m.mu.Lock()
	defer m.mu.Unlock()
	results := make(map[netip.Addr]checkResult, len(m.checks))
	for address, check := range m.checks {
		if !check.startedAt.IsZero() {
			result := check.result
			result.Age = time.Since(check.startedAt).Seconds()
			results[address] = result
		}
	}
	return results
}

// awaitNewResults requests new checks of the addresses of the named clusters, and waits for at most
// checkNowTimeout. Only [Monitor.Run] starts checks, so requests cannot cause more than one check
// of an address in each pollInterval.
func (m *Monitor) awaitNewResults(ctx context.Context, clusters []string) {
	ctx, cancel := context.WithTimeout(ctx, checkNowTimeout)
	defer cancel()
	requestedAt := time.Now()
	var pending []netip.Addr
	for _, name := range clusters {
		if c := m.Node.State().Cluster(name); c != nil {
			for _, configured := range c.Spec.ServiceAddresses {
				pending = append(pending, parseAddress(configured.Address))
			}
		}
	}
	for pause := time.Duration(0); len(pending) > 0 && retry.Sleep(ctx, pause); pause = pollInterval / 10 {
		m.mu.Lock()
		pending = slices.DeleteFunc(pending, func(address netip.Addr) bool {
			check := m.checks[address]
			if check == nil { // Run has not seen the new configuration yet.
				return false
			}
			if check.requestedAt.Before(requestedAt) {
				check.requestedAt = requestedAt
			}
			return !check.startedAt.Before(requestedAt)
		})
		m.mu.Unlock()
	}
}
