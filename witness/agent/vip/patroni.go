package vip

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/httpprobe"
	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/agent/leaseclient"
	"github.com/quorate/quorate/witness/agent/selffence"
	"github.com/quorate/quorate/witness/agent/vip/core"
	"github.com/quorate/quorate/witness/client"
)

const (
	// watchWait is the duration of one long poll. It is short, because the claim after a promotion
	// counts from the request, and must last until Patroni has confirmed the promotion.
	watchWait = 1500 * time.Millisecond
	// watchPause is the pause between two long polls. Without it, the next requests of all agents
	// would compete for CPU time with the change that the witnesses are still distributing.
	watchPause = 5 * time.Millisecond
	// maxAnswerAge is how long Patroni may be silent before the witnesses are asked about its
	// lease.
	maxAnswerAge    = 3 * pollInterval / 2
	maxPatroniBytes = 1 << 20
	// timeoutsInterval is the pause between two checks of Patroni's timeouts.
	timeoutsInterval = time.Minute
)

// patroniSource polls the local Patroni, and watches the cluster on every witness. A witness that
// is down or has no quorum therefore delays nothing.
type patroniSource struct {
	config    Config
	patroni   *http.Client
	witnesses []*client.Client // Each client calls one witness.
	changed   signal
	// leaseWait is how long a request for the lease may delay the removal of the addresses.
	leaseWait time.Duration

	mu             sync.Mutex
	state          *core.Patroni
	answeredAt     time.Duration  // When the last request that Patroni has answered was sent, or 0.
	raftLeader     *client.Client // The witness that has last reported the remaining lease.
	leaseReadAt    time.Duration  // When that request was sent.
	mismatch       Problem
	patroniProblem Problem
	watchErrs      []error // The result of the last long poll of each witness.

	seesLeaderKey   bool // Patroni's last response showed that it has read a leader key.
	checkTimeoutsAt time.Duration
	timeoutsProblem Problem
}

func newPatroniSource(config Config, witnesses leaseclient.Config, changed signal) (*patroniSource, error) {
	tlsConfig, err := config.Patroni.loadTLS()
	if err != nil {
		return nil, err
	}
	s := &patroniSource{
		config:    config,
		patroni:   &http.Client{Transport: httpprobe.Wrap(&http.Transport{TLSClientConfig: tlsConfig})},
		changed:   changed,
		leaseWait: pollInterval,
		state:     core.NewPatroni(selffence.Now(), config.Member),
		watchErrs: make([]error, len(witnesses.Witnesses)),
	}
	for _, url := range witnesses.Witnesses {
		witness, err := client.New([]string{url}, witnesses.Identity, client.Options{KeepAlive: true})
		if err != nil {
			return nil, err
		}
		s.witnesses = append(s.witnesses, witness)
	}
	return s, nil
}

func (s *patroniSource) start(ctx context.Context) {
	startPolling(ctx, s.pollPatroni)
	startPolling(ctx, s.pollTimeouts)
	for i, witness := range s.witnesses {
		startPolling(ctx, func(ctx context.Context) { s.watchWitness(ctx, i) })
		startPolling(ctx, func(ctx context.Context) { s.pollLease(ctx, witness) })
	}
}

// update changes the source's fields under its lock, and wakes the addresses.
func (s *patroniSource) update(change func()) {
	defer s.changed.send()
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

func (s *patroniSource) claim(now time.Duration) core.Claim {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mismatch != (Problem{}) {
		return core.Claim{}
	}
	return s.state.Claim(now)
}

func (s *patroniSource) problem() Problem {
	s.mu.Lock()
	defer s.mu.Unlock()
	var rivalProblem, witnessProblem Problem
	if rival := s.state.Rival(); rival != "" {
		rivalProblem.Message = "this host does not take the virtual IP, because Patroni and the witnesses disagree. " +
			"The local Patroni reports that it is the leader. " +
			"The witnesses report that member " + rival + " is the primary. " +
			"If this persists, check that `member` in agent.yaml (" + s.config.Member + ") is the local Patroni's name"
	}
	if !slices.Contains(s.watchErrs, nil) {
		witnessProblem = newWitnessProblem(s.watchErrs[0])
	}
	return cmp.Or(s.mismatch, s.patroniProblem, rivalProblem, witnessProblem, s.timeoutsProblem)
}

func (s *patroniSource) pollPatroni(ctx context.Context) {
	sent := selffence.Now()
	answer, seesLeaderKey, err := s.queryPatroni(ctx)
	if answer == core.Unconfirmed {
		s.readLeaseOfLastLeader(ctx)
	}
	s.update(func() {
		s.seesLeaderKey = seesLeaderKey
		if err != nil {
			s.answeredAt = 0 // The lease must be known before a restarted Patroni responds again.
			s.patroniProblem = newProblem("the agent cannot get this member's role from Patroni's REST API. This "+
				"host therefore cannot keep the virtual IP during a witness outage. Check that Patroni is running, "+
				"and that its URL and member name in agent.yaml are correct", err)
			return
		}
		s.patroniProblem = Problem{}
		if answer != core.Unconfirmed {
			s.answeredAt = sent
		}
		s.state.HandleAnswer(sent, answer)
	})
}

// getFromPatroni decodes a response of the REST API into body, and returns its status code.
func (s *patroniSource) getFromPatroni(ctx context.Context, path string, body any) (status int, err error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	url := strings.TrimSuffix(s.config.Patroni.URL, "/") + path
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, err
	}
	response, err := s.patroni.Do(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	if err := json.NewDecoder(io.LimitReader(response.Body, maxPatroniBytes)).Decode(body); err != nil {
		return 0, fmt.Errorf("%s returned status %d with an unexpected body: %w", url, response.StatusCode, err)
	}
	return response.StatusCode, nil
}

// queryPatroni returns the role of the local Patroni, and whether it has read a leader key recently.
func (s *patroniSource) queryPatroni(ctx context.Context) (_ core.Answer, seesLeaderKey bool, _ error) {
	var body struct {
		State, Role string
		Patroni     struct{ Name string } // Patroni 3.0 does not report the name.
		IsFailsafe  bool                  `json:"failsafe_mode_is_active"`
		IsUnlocked  bool                  `json:"cluster_unlocked"`
	}
	status, err := s.getFromPatroni(ctx, "/leader", &body)
	if err != nil {
		return core.NotLeader, false, err
	}
	url := s.config.Patroni.URL
	isHealthCheck := status == http.StatusOK || status == http.StatusServiceUnavailable
	if !isHealthCheck || body.State == "" {
		return core.NotLeader, false, fmt.Errorf("%s returned status %d without a Patroni member state", url, status)
	}
	if name := body.Patroni.Name; name != "" && name != s.config.Member {
		return core.NotLeader, false, fmt.Errorf("the Patroni at %s reports the member name %q. However, agent.yaml "+
			"names the member %s", url, name, s.config.Member)
	}
	answer := core.NotLeader
	switch {
	case strings.HasPrefix(body.State, "stop"):
		// A leader that steps down returns status 200 until PostgreSQL has stopped, which can take
		// long.
	case status == http.StatusOK && body.IsFailsafe:
		answer = core.FailsafeLeader
	case status == http.StatusOK:
		answer = core.Leader
	case body.Role == "master" || body.Role == "primary":
		answer = core.Unconfirmed
	}
	return answer, !body.IsUnlocked, nil
}

// pollTimeouts checks that Patroni's lease is long enough. It waits until Patroni has read the leader
// key, because Patroni would otherwise query the witnesses to answer the request.
func (s *patroniSource) pollTimeouts(ctx context.Context) {
	s.mu.Lock()
	isDue := s.seesLeaderKey && selffence.Now() >= s.checkTimeoutsAt
	if isDue {
		s.checkTimeoutsAt = selffence.Now() + timeoutsInterval
	}
	s.mu.Unlock()
	if !isDue {
		return
	}
	timeouts := patroniTimeouts{TTL: "30", LoopWait: "10", RetryTimeout: "10"} // These are Patroni's defaults.
	if status, err := s.getFromPatroni(ctx, "/config", &timeouts); err == nil && status == http.StatusOK {
		s.update(func() { s.timeoutsProblem = timeouts.findProblem() })
	}
}

// patroniTimeouts are settings of Patroni in seconds. Patroni also accepts them as strings.
type patroniTimeouts struct {
	TTL          json.Number `json:"ttl"`
	LoopWait     json.Number `json:"loop_wait"`
	RetryTimeout json.Number `json:"retry_timeout"`
}

func (t patroniTimeouts) findProblem() Problem {
	// The decoder has accepted only numbers.
	ttl, _ := t.TTL.Float64()
	loopWait, _ := t.LoopWait.Float64()
	retryTimeout, _ := t.RetryTimeout.Float64()
	least := loopWait + retryTimeout + core.EvidenceTTL.Seconds()
	if ttl >= least {
		return Problem{}
	}
	return Problem{Message: fmt.Sprintf("Patroni's `ttl` is too short, so two hosts could have the virtual IP at "+
		"once. If the primary's host hangs, Patroni could promote a replica before the address expires on that host. "+
		"Raise Patroni's `ttl` from %g to at least %g", ttl, least)}
}

// watchWitness follows the cluster on one witness with long polls, until a request fails.
func (s *patroniSource) watchWitness(ctx context.Context, i int) {
	for index := uint64(0); ; {
		query := fmt.Sprintf("?index=%d&wait=%s", index, watchWait)
		sent := selffence.Now()
		body, err := getCluster(ctx, s.witnesses[i], s.config.Cluster, query, watchWait)
		s.update(func() {
			if s.watchErrs[i] = err; err == nil {
				s.mismatch = body.findMismatch(s.config, "patroni")
				s.state.HandleWatch(selffence.Now(), sent, body.patroniView())
			}
		})
		if err != nil || !retry.Sleep(ctx, watchPause) {
			return
		}
		index = body.Index
	}
}

// pollLease asks a witness how long the primary's lease has left, which only the Raft leader knows.
// It does so only while this member is the primary and its Patroni does not confirm that.
func (s *patroniSource) pollLease(ctx context.Context, witness *client.Client) {
	sent := selffence.Now()
	s.mu.Lock()
	isNeeded := s.state.MayBePrimary() && sent-s.answeredAt > maxAnswerAge
	mayBeLeader := witness == s.raftLeader || sent-s.leaseReadAt > 2*maxAnswerAge
	s.mu.Unlock()
	if isNeeded && mayBeLeader {
		s.readLease(ctx, witness)
	}
}

// readLeaseOfLastLeader asks all witnesses for the lease at once, if Patroni's previous answer was that
// it is the leader. Patroni can restart between two polls, and only the lease then keeps the addresses.
func (s *patroniSource) readLeaseOfLastLeader(ctx context.Context) {
	s.mu.Lock()
	wasLeader := s.state.ReportsLeader()
	s.mu.Unlock()
	if !wasLeader {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, s.leaseWait)
	defer cancel()
	var requests panics.Jobs
	defer requests.Wait()
	for _, witness := range s.witnesses {
		requests.Go(func() {
			if s.readLease(ctx, witness) {
				cancel()
			}
		})
	}
}

// readLease asks one witness for the remaining lease, and returns whether that witness has reported it.
func (s *patroniSource) readLease(ctx context.Context, witness *client.Client) bool {
	sent := selffence.Now()
	body, err := getCluster(ctx, witness, s.config.Cluster, "/overview?consistent=true", 0)
	if err != nil || body.Lease == nil || body.Lease.SecondsLeft == nil {
		return false
	}
	left := time.Duration(*body.Lease.SecondsLeft * float64(time.Second))
	s.update(func() {
		s.raftLeader, s.leaseReadAt = witness, sent
		s.state.HandleLease(sent, body.patroniView(), left)
	})
	return true
}

func (b *clusterBody) patroniView() core.View {
	return core.View{Epoch: b.Cluster.Epoch, Primary: b.Cluster.Primary, LeaseEnded: b.Cluster.PendingFence != nil}
}
