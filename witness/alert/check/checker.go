// Package check runs the synthetic health checks on one witness, and combines their results with
// those of the other witnesses. It also monitors the replication lag that members report. None of
// this data is in the Raft log, and no failover decision depends on it.
//
// Start reading at [Checker]. probe.go, dns.go and backup.go make the attempts, and peers.go
// fetches the results of the other witnesses. verdict.go and trend.go use no clock and no network.
// retention.go compares the reported backups with the tiers. address.go verifies that the primary
// answers at a service address. The user guide is docs/guides/monitoring.md.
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
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/internal/tick"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery/synthetic"
)

// A failed check is retried quickRetries times after quickRetryDelay, because a failure must be
// confirmed within seconds. After that it is retried at least every slowRetryDelay, so that a
// recovery is noticed soon.
const (
	quickRetries    = 5
	quickRetryDelay = time.Second
	slowRetryDelay  = time.Minute
)

// Checker runs the health checks and monitors the replication lag on one witness. The exported
// fields must be set before first use.
type Checker struct {
	synthetic.Env
	// DialResolver connects to the system's DNS resolvers.
	DialResolver func(ctx context.Context, network, address string) (net.Conn, error)
	// DialHost connects to configured hosts and to service addresses, which may be on this machine.
	DialHost func(ctx context.Context, network, address string) (net.Conn, error)
	// DecryptSettings returns the settings of a check with their secrets decrypted.
	DecryptSettings func(place string, settings map[string]string) (map[string]string, error)

	mu            sync.Mutex
	running       map[string]*runningCheck // running is indexed by the name of the check.
	peers         map[string]*peer         // peers is indexed by witness.
	backupReports map[string][]agentReport // backupReports is indexed by cluster.
	lagLimits     map[string]lagLimits     // lagLimits holds the limits that lag checks configure, by cluster.
	lagTrends     map[string]*lagTrend     // lagTrends is indexed by cluster.
	lagFindings   []lagFinding             // lagFindings is the result of the last updateLag.

	// histories holds the lag history by cluster. Unlike lagTrends, it survives a change of
	// primary.
	histories map[string]*lagHistory

	jobs panics.Jobs
}

// runningCheck is the state of one configured check. Each check has its own goroutine, so a check
// that hangs does not delay the others.
type runningCheck struct {
	spec     *alert.Check
	checksum uint32 // checksum identifies spec. Results that were obtained with another spec are ignored.
	started  time.Time
	cancel   context.CancelFunc
	// runNow requests an immediate attempt.
	runNow  chan struct{}
	results map[string]timedResult // results holds the latest result of each witness. Checker.mu guards it.

	// storageReports holds the latest report of each host of a storage check. Checker.mu guards it.
	storageReports map[string]storageReport
}

// timedResult is the result of an attempt, with its times on the clock of this process.
type timedResult struct {
	alert.CheckResult
	startedAt, failingSince time.Time
}

// withAges returns the result with Age and FailingFor computed for the given time.
func (r timedResult) withAges(now time.Time) alert.CheckResult {
	r.Age = now.Sub(r.startedAt).Seconds()
	if !r.OK {
		r.FailingFor = now.Sub(r.failingSince).Seconds()
	}
	return r.CheckResult
}

// triggerAttempt makes the check run now instead of at the end of its interval. It never blocks.
func (w *runningCheck) triggerAttempt() {
	select {
	case w.runNow <- struct{}{}:
	default: // An attempt has already been requested.
	}
}

// Run runs the configured checks until ctx is canceled. Once a second, it applies configuration
// changes, updates the replication lag, and fetches the results of the other witnesses.
func (c *Checker) Run(ctx context.Context) error {
	defer c.jobs.Wait()
	return panics.Restart(ctx, func() error {
		for version := uint64(0); ctx.Err() == nil; tick.Sleep(ctx, time.Second) {
			v := c.Node.View()
			if v.State.ConfigVersion != version {
				c.applyConfig(ctx, v.State)
				version = v.State.ConfigVersion
			}
			c.updateLag(v)
			if len(v.State.Config.Checks) > 0 || hasBackupObjectives(v.State.Config) {
				c.fetchFromPeers(ctx, v.Voters)
			}
		}
		return nil
	})
}

// applyConfig starts new and changed checks, stops the checks that were changed or removed, and
// drops the data of clusters that no longer exist.
func (c *Checker) applyConfig(ctx context.Context, s *witness.State) {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.running
	c.running = map[string]*runningCheck{}
	c.lagLimits = map[string]lagLimits{}
	// Ask the other witnesses for all their results again, because results for checks that this
	// witness did not know yet were discarded.
	c.peers = resetPeers(c.peers)
	for _, spec := range s.Config.Checks {
		raw, _ := json.Marshal(spec) // A Check holds only strings and numbers, so encoding cannot fail.
		check := old[spec.Name]
		if checksum := crc32.ChecksumIEEE(raw); check == nil || check.checksum != checksum {
			ctx, cancel := context.WithCancel(ctx)
			check = &runningCheck{
				spec:     &spec,
				checksum: checksum,
				started:  time.Now(),
				cancel:   cancel,
				runNow:   make(chan struct{}, 1),
				results:  map[string]timedResult{},

				storageReports: map[string]storageReport{},
			}
			if !spec.IsStorage() {
				c.jobs.Loop(ctx, func() { c.runCheckLoop(ctx, check) })
			}
		}
		c.running[spec.Name] = check
		if spec.Driver == alert.CheckLag {
			c.lagLimits[spec.Cluster] = parseLagLimits(&settingsParser{values: spec.Settings})
		}
	}
	for name, check := range old {
		if c.running[name] != check {
			check.cancel()
		}
	}
	maps.DeleteFunc(c.backupReports, func(name string, _ []agentReport) bool { return s.Cluster(name) == nil })
	maps.DeleteFunc(c.histories, func(name string, _ *lagHistory) bool { return s.Cluster(name) == nil })
	maps.DeleteFunc(c.lagTrends, func(name string, _ *lagTrend) bool { return s.Cluster(name) == nil })
}

// runCheckLoop runs one check repeatedly and stores its results, until ctx is canceled. The pauses
// are randomized, so that witnesses and checks do not run in lockstep.
func (c *Checker) runCheckLoop(ctx context.Context, check *runningCheck) {
	interval := check.spec.EffectiveInterval()
	failures := 0
	var failingSince time.Time
	for pause := rand.N(min(interval, 2*time.Second)); ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		case <-check.runNow:
		}
		began := time.Now()
		r, known := c.runAttempt(ctx, check.spec)
		pause = interval - rand.N(interval/10)
		switch {
		case !known:
			pause = quickRetryDelay
			continue
		case r.OK:
			failures = 0
		default:
			failures++
			if failures == 1 {
				failingSince = time.Now()
			}
			if failures <= quickRetries {
				pause = min(pause, quickRetryDelay)
			} else {
				pause = min(pause, slowRetryDelay)
			}
		}
		c.mu.Lock()
		check.results[r.Witness] = timedResult{r, began, failingSince}
		c.mu.Unlock()
		pause -= time.Since(began)
	}
}

// runAttempt runs a check once. known is false if the probe has no verdict yet or ctx was canceled.
// The secrets of the check are decrypted only for the duration of the attempt.
func (c *Checker) runAttempt(ctx context.Context, spec *alert.Check) (result alert.CheckResult, known bool) {
	var runProbe probe
	var timeout time.Duration
	decrypted, err := c.DecryptSettings(spec.SecretScope(), spec.Settings)
	if err == nil {
		runProbe, timeout, err = c.newProbe(spec, decrypted)
	}
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		began := time.Now()
		err = runProbe(ctx, &result)
		result.Duration = time.Since(began).Seconds()
	}
	result.Witness = c.Node.Name()
	result.OK = err == nil
	if err != nil {
		timeoutText := "no response within " + timeout.String()
		replacer := strings.NewReplacer(context.DeadlineExceeded.Error(), timeoutText, os.ErrDeadlineExceeded.Error(),
			timeoutText)
		result.Text = maskSecrets(replacer.Replace(err.Error()), decrypted)
	}
	result.Text = textutil.TruncateDetail(result.Text)
	return result, !errors.Is(err, errNoVerdict) && ctx.Err() == nil
}

// maskSecrets hides the values of secret settings in an error message, because a server may repeat
// them.
func maskSecrets(text string, settings map[string]string) string {
	for name, value := range settings {
		if entry.IsSecretSetting(name) && value != "" {
			text = strings.ReplaceAll(text, value, "********")
		}
	}
	return text
}

// RunOnce runs each of the checks once, in parallel, and returns the results by name. The checks
// need not be configured. It skips lag and backup checks, which contact no service, and omits
// checks that have no verdict. It lets an operator test the checks of a manifest before applying
// it.
func (c *Checker) RunOnce(ctx context.Context, checks []alert.Check) map[string]alert.CheckResult {
	out := map[string]alert.CheckResult{}
	var mu sync.Mutex
	var attempts panics.Group
	for _, spec := range checks {
		if spec.Driver == alert.CheckLag || spec.Driver == alert.CheckBackup {
			continue
		}
		attempts.Go(func() {
			if r, known := c.runAttempt(ctx, &spec); known {
				mu.Lock()
				defer mu.Unlock()
				out[spec.Name] = r
			}
		})
	}
	attempts.Wait()
	return out
}

// Statuses returns each configured check with the recent results of the voters and their combined
// verdict, in the order of the configuration.
func (c *Checker) Statuses(v witness.View) []alert.CheckStatus {
	out, now := make([]alert.CheckStatus, len(v.State.Config.Checks)), time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, spec := range v.State.Config.Checks {
		results := make([]alert.CheckResult, 0, len(v.Voters))
		if w := c.running[spec.Name]; w != nil {
			for _, name := range v.Voters {
				r, tried := w.results[name]
				// The margin allows for the attempts themselves, which take at most a minute each.
				isRecent := tried && now.Sub(r.startedAt) < spec.EffectiveInterval()+2*time.Minute
				if isRecent && (name == c.Node.Name() || c.peers[name].isResponsive(now)) {
					results = append(results, r.withAges(now))
				}
			}
		}
		out[i] = alert.CheckStatus{
			Name:    spec.Name,
			Driver:  spec.Driver,
			Cluster: spec.Cluster,
			Verdict: combineResults(results, len(v.Voters)),
			Results: results,
		}
		if spec.IsStorage() {
			out[i].Storage = new(c.combineStorageReports(v.State.Config, spec.Name))
			out[i].Verdict = storageStates[out[i].Storage.State].verdict
		}
	}
	return out
}

// Conditions returns the current alert conditions for failing checks, replication lag and the
// retention of backups.
func (c *Checker) Conditions(v witness.View) []alert.Condition {
	statuses := c.Statuses(v)
	c.mu.Lock()
	findings := c.lagFindings
	c.mu.Unlock()
	return append(buildConditions(v.State, statuses, findings), c.retentionConditions(v.State)...)
}
