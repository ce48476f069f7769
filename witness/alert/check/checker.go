// Package check makes the synthetic checks from one witness, and judges them together with what the others find. It also watches
// the replication lag that members report. Nothing of it is in the log, and nothing here decides a failover.
//
// Start at [Checker]. probe.go, dns.go and backup.go make attempts, peers.go fetches those of the others; judge.go and trend.go
// have no clock and no socket. docs/guides/monitoring.md is the page.
package check

import (
	"context"
	"encoding/json"
	"errors"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery/synthetic"
)

// A failure is tried again at once for some times, since it has seconds to prove itself, and then soon enough to see its end.
const (
	quickTries = 5
	quickPause = time.Second
	slowPause  = time.Minute
)

// Checker is that part of one witness. The exported fields are set before it is used.
type Checker struct {
	synthetic.Env
	DialResolver    func(ctx context.Context, network, address string) (net.Conn, error) // to the resolvers of this machine
	DecryptSettings func(place string, settings map[string]string) (map[string]string, error)

	mu      sync.Mutex
	watches map[string]*watch    // by check
	peers   map[string]*peer     // by witness
	reports map[string][]report  // by cluster
	limits  map[string]lagLimits // that checks declare, by cluster
	lags    map[string]*trend    // by cluster
	lagging []lagging            // at the last look

	histories map[string]*history // of lag, by cluster; they outlast epochs

	group panics.Jobs
}

// watch is one check. Each has a goroutine of its own, so one that hangs holds up no other.
type watch struct {
	spec    *alert.Check
	sum     uint32 // of the spec: what was found under another says nothing
	started time.Time
	cancel  context.CancelFunc
	soon    chan struct{}
	results map[string]result // by witness; under the checker's lock
}

// result has the times of an attempt by the clock of this process.
type result struct {
	alert.CheckResult
	began, failed time.Time
}

func (r result) at(now time.Time) alert.CheckResult {
	if r.Age = now.Sub(r.began).Seconds(); !r.OK {
		r.FailingFor = now.Sub(r.failed).Seconds()
	}
	return r.CheckResult
}

// doubt has the check made now.
func (w *watch) doubt() {
	select {
	case w.soon <- struct{}{}:
	default: // it was told already
	}
}

// Run checks until ctx ends.
func (c *Checker) Run(ctx context.Context) error {
	defer c.group.Wait()
	return panics.Restart(ctx, func() error {
		for version := uint64(0); ctx.Err() == nil; retry.Sleep(ctx, time.Second) {
			v := c.Node.View()
			if v.State.ConfigVersion != version {
				c.follow(ctx, v.State)
				version = v.State.ConfigVersion
			}
			c.lookAtLag(v)
			c.fetchAll(ctx, v.Voters)
		}
		return nil
	})
}

// follow starts and stops checks as the configuration says.
func (c *Checker) follow(ctx context.Context, s *witness.State) {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.watches
	c.watches, c.limits, c.peers = map[string]*watch{}, map[string]lagLimits{}, renewed(c.peers)
	for _, spec := range s.Config.Checks {
		raw, _ := json.Marshal(spec) // of texts and numbers
		w := old[spec.Name]
		if sum := crc32.ChecksumIEEE(raw); w == nil || w.sum != sum {
			ctx, cancel := context.WithCancel(ctx)
			w = &watch{spec: &spec, sum: sum, started: time.Now(), cancel: cancel, soon: make(chan struct{}, 1), results: map[string]result{}}
			c.group.Loop(ctx, func() { c.watch(ctx, w) })
		}
		if c.watches[spec.Name] = w; spec.Driver == alert.CheckLag {
			c.limits[spec.Cluster] = readLimits(&settings{given: spec.Settings})
		}
	}
	for name, w := range old {
		if c.watches[name] != w {
			w.cancel()
		}
	}
	maps.DeleteFunc(c.reports, func(name string, _ []report) bool { return s.Cluster(name) == nil })
	maps.DeleteFunc(c.histories, func(name string, _ *history) bool { return s.Cluster(name) == nil })
	maps.DeleteFunc(c.lags, func(name string, _ *trend) bool { return s.Cluster(name) == nil })
}

// watch makes attempts, never in step with other witnesses or checks.
func (c *Checker) watch(ctx context.Context, w *watch) {
	every, failures, failed := w.spec.EffectiveInterval(), 0, time.Time{}
	for pause := rand.N(min(every, 2*time.Second)); ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		case <-w.soon:
		}
		began := time.Now()
		r, known := c.attempt(ctx, w.spec)
		switch pause = every - rand.N(every/10); {
		case !known:
			pause = quickPause
			continue
		case r.OK:
			failures = 0
		default:
			if failures++; failures == 1 {
				failed = time.Now()
			}
			pause = min(pause, textutil.Either(failures <= quickTries, quickPause, slowPause))
		}
		c.mu.Lock()
		w.results[r.Witness] = result{r, began, failed}
		c.mu.Unlock()
		pause -= time.Since(began)
	}
}

// attempt makes a check once. Its secrets are open for no longer than that.
func (c *Checker) attempt(ctx context.Context, spec *alert.Check) (r alert.CheckResult, known bool) {
	var p probe
	var timeout time.Duration
	given, err := c.DecryptSettings(spec.SecretScope(), spec.Settings)
	if err == nil {
		p, timeout, err = c.open(spec, given)
	}
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		began := time.Now()
		err = p(ctx, &r)
		r.Duration = time.Since(began).Seconds()
	}
	if r.Witness, r.OK = c.Node.Name(), err == nil; err != nil {
		late := "no response within " + timeout.String()
		r.Text = strings.NewReplacer(context.DeadlineExceeded.Error(), late, os.ErrDeadlineExceeded.Error(), late).Replace(err.Error())
	}
	for name, value := range given { // a server may repeat what it was told
		if entry.IsSecretSetting(name) && value != "" && !r.OK {
			r.Text = strings.ReplaceAll(r.Text, value, "********")
		}
	}
	r.Text = textutil.TruncateDetail(r.Text)
	return r, !errors.Is(err, errNoVerdict) && ctx.Err() == nil
}

// RunOnce makes checks that need not be declared, each once and all at a time. It leaves out lag and backups, which ask nobody.
func (c *Checker) RunOnce(ctx context.Context, checks []alert.Check) map[string]alert.CheckResult {
	out := map[string]alert.CheckResult{}
	var mu sync.Mutex
	var all panics.Group
	for _, spec := range checks {
		if spec.Driver == alert.CheckLag || spec.Driver == alert.CheckBackup {
			continue
		}
		all.Go(func() {
			if r, known := c.attempt(ctx, &spec); known {
				mu.Lock()
				defer mu.Unlock()
				out[spec.Name] = r
			}
		})
	}
	all.Wait()
	return out
}

// Statuses returns the declared checks with what each voter finds, in the order of the configuration.
func (c *Checker) Statuses(v witness.View) []alert.CheckStatus {
	out, now := make([]alert.CheckStatus, len(v.State.Config.Checks)), time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, spec := range v.State.Config.Checks {
		results := make([]alert.CheckResult, 0, len(v.Voters))
		if w := c.watches[spec.Name]; w != nil {
			for _, name := range v.Voters {
				r, tried := w.results[name]
				// A minute is the longest that an attempt takes.
				if tried && now.Sub(r.began) < spec.EffectiveInterval()+2*time.Minute && (name == c.Node.Name() || c.peers[name].heard(now)) {
					results = append(results, r.at(now))
				}
			}
		}
		out[i] = alert.CheckStatus{Name: spec.Name, Driver: spec.Driver, Cluster: spec.Cluster, Verdict: verdict(results, len(v.Voters)), Results: results}
	}
	return out
}

// Conditions is a source of the table of conditions.
func (c *Checker) Conditions(v witness.View) []alert.Condition {
	statuses := c.Statuses(v)
	c.mu.Lock()
	lagging := c.lagging
	c.mu.Unlock()
	return conditions(v.State, statuses, lagging)
}
