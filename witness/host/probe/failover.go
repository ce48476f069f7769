package probe

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/httpprobe"
	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/tick"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
)

const (
	// failoverInterval is the time between two probes of one member.
	failoverInterval = 500 * time.Millisecond
	failoverTimeout  = 2 * time.Second
	failoverParallel = 64 // failoverParallel is the number of probes that may run at the same time.
	apiCheckInterval = 10 * time.Second
	patroniPort      = "8008"
)

// FailoverProber queries members while a cluster fails over without a confirmed power-off, and
// reports its findings as [cluster.MemberProbe]. With quorum commit, it also checks beforehand that
// it can query each standby. Set the fields before calling Run.
type FailoverProber struct {
	Node witness.Node
	Log  *slog.Logger
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)

	client *http.Client
}

// memberWatch is what a witness remembers about one member between probes.
type memberWatch struct {
	// busy is held while a probe of the member runs.
	busy    sync.Mutex
	epoch   uint64
	apiURL  string // apiURL and connURL are remembered, because a former primary's member key is deleted.
	connURL string
	// tries counts failed requests, and selects the next address of the host.
	tries      int
	reportedAt time.Time
	checkedAt  time.Time // checkedAt is the time of the last check that the REST API responds.
	// lastSeen is Patroni's latest dcs_last_seen since the member saw that the leader key is gone.
	lastSeen int64
	loads    int // loads counts the changes of lastSeen since then.
}

// Run probes until ctx ends.
func (f *FailoverProber) Run(ctx context.Context) error {
	f.client = &http.Client{
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: httpprobe.Wrap(&http.Transport{
			DialContext:       f.Dial,
			DisableKeepAlives: true,
			// The witnesses do not know the CA of Patroni's REST API. They connect only to the
			// configured addresses of the host and send nothing secret.
			TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
		}),
	}
	var probes panics.Jobs
	defer probes.Wait()
	slots := make(chan struct{}, failoverParallel)
	watches := map[string]map[string]*memberWatch{}
	seen := witness.New()
	return panics.Restart(ctx, func() error {
		for ; ctx.Err() == nil; tick.Sleep(ctx, failoverInterval) {
			s := f.Node.State()
			updateWatches(watches, seen, s)
			seen = s
			for name, members := range watches {
				c := s.Cluster(name)
				for _, spec := range c.Spec.Members {
					watch := members[spec.Name]
					if watch == nil || !watch.busy.TryLock() {
						continue
					}
					probes.Go(func() {
						defer watch.busy.Unlock()
						slots <- struct{}{}
						defer func() { <-slots }()
						f.probeMember(ctx, name, spec.Name, watch)
					})
				}
			}
		}
		return nil
	})
}

// updateWatches creates a watch for each member of the clusters that need probes, and deletes the
// watches of other clusters. watches is keyed by cluster and member, and old is the state at the
// previous call.
func updateWatches(watches map[string]map[string]*memberWatch, old, s *witness.State) {
	for name := range s.ChangedClusters(old) {
		c := s.Cluster(name)
		if c == nil || !needsProbes(c) {
			delete(watches, name)
			continue
		}
		if watches[name] == nil {
			watches[name] = map[string]*memberWatch{}
		}
		for _, spec := range c.Spec.Members {
			if watches[name][spec.Name] != nil {
				continue
			}
			watch := &memberWatch{}
			if before := old.Cluster(name); before != nil {
				watch.rememberURLs(before.MemberNamed(spec.Name))
			}
			watches[name][spec.Name] = watch
		}
	}
}

// rememberURLs stores the URLs of a member. It keeps the old URLs if m is nil.
func (w *memberWatch) rememberURLs(m *cluster.Member) {
	if m != nil {
		w.apiURL = m.APIURL
		w.connURL = m.ConnURL
	}
}

// needsProbes reports whether a cluster has a former primary that may still run, a primary that may
// be in failsafe mode, or a standby whose REST API has to be checked.
func needsProbes(c *cluster.Cluster) bool {
	needsCheck := func(m cluster.Member) bool { return patroni.NeedsAPICheck(c, m) }
	return len(c.FormerPrimaries) > 0 || mayRunInFailsafe(c) || slices.ContainsFunc(c.Members, needsCheck)
}

// mayRunInFailsafe reports whether a primary may be kept running by its standbys. With Patroni's
// failsafe_mode, a primary that cannot renew its lease stays primary while all members accept its
// calls. That matters once the lease is lost or its renewal is overdue.
func mayRunInFailsafe(c *cluster.Cluster) bool {
	leaseLost := c.PendingFence != nil || c.FormerPrimaryAwaitingSuccessor() != nil
	return patroni.StateOf(c).Failsafe && (leaseLost || c.OverdueRenewal != nil)
}

// awaitsDetach reports whether the next promotion waits for this standby to stop replicating from
// the former primary. That is only required with quorum commit (Succession.Quorum is not 0), and
// only until the standby's final WAL position is recorded in Succession.Detached.
func awaitsDetach(c *cluster.Cluster, member string) bool {
	former := c.FormerPrimaryAwaitingSuccessor()
	if former == nil || former.Succession.Quorum == 0 {
		return false
	}
	_, detached := former.Succession.Detached[member]
	return !detached
}

// isAPICheckDue reports whether the member's REST API still has to be checked, and apiCheckInterval
// has passed since the last attempt.
func (w *memberWatch) isAPICheckDue(c *cluster.Cluster, member string) bool {
	m := c.MemberNamed(member)
	return m != nil && patroni.NeedsAPICheck(c, *m) && time.Since(w.checkedAt) >= apiCheckInterval
}

// probeMember probes one member of the named cluster, unless it is the primary, and proposes any
// finding. It checks whether a former primary may still accept writes, whether a standby is in
// failsafe mode or has stopped replicating, or whether the REST API of a standby responds.
func (f *FailoverProber) probeMember(ctx context.Context, name, member string, watch *memberWatch) {
	s := f.Node.State()
	c := s.Cluster(name)
	if c == nil || c.Spec.Member(member) == nil || member == c.Primary {
		return
	}
	if watch.epoch != c.Epoch {
		watch.epoch = c.Epoch
		watch.resetLoads()
	}
	watch.rememberURLs(c.MemberNamed(member))
	spec := c.Spec.Member(member)
	result := cluster.MemberProbe{Witness: f.Node.Name(), Cluster: name, Epoch: c.Epoch, Member: member}
	switch {
	case c.FormerPrimaryOn(spec.Host) != nil:
		if f.mayWrite(ctx, s, c, spec, watch) {
			result.Finding = cluster.ProbeWritable
		}
	case mayRunInFailsafe(c) || awaitsDetach(c, member):
		status := f.queryPatroni(ctx, s, spec, watch)
		switch {
		case status == nil:
		case status.FailsafeActive:
			watch.resetLoads()
			result.Finding = cluster.ProbeFailsafe
		case awaitsDetach(c, member) && watch.hasDetached(status):
			result.Finding = cluster.ProbeDetached
			result.Position = max(status.Xlog.Received, status.Xlog.Replayed)
		}
	case watch.isAPICheckDue(c, member):
		watch.checkedAt = time.Now()
		if f.queryPatroni(ctx, s, spec, watch) != nil {
			result.Finding = cluster.ProbeAnswered
		}
	}
	// The repetition comes one interval early, so that it is never later than
	// cluster.ProbeRefreshInterval.
	repeatedTooSoon := time.Since(watch.reportedAt) < cluster.ProbeRefreshInterval-failoverInterval
	if result.Finding == "" || repeatedTooSoon {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	if _, err := f.Node.Propose(ctx, result); err != nil {
		f.Log.Debug("cannot record the result of a member check in the "+
			"Raft log", "cluster", name, "member", member, "err", err)
		return
	}
	watch.reportedAt = time.Now()
}

// patroniStatus is the part of Patroni's GET /patroni document that a failover needs.
type patroniStatus struct {
	Role           string `json:"role"`
	State          string `json:"state"`
	Replication    string `json:"replication_state"`
	Unlocked       bool   `json:"cluster_unlocked"`
	FailsafeActive bool   `json:"failsafe_mode_is_active"`
	LastSeen       int64  `json:"dcs_last_seen"`
	Xlog           struct {
		Received int64 `json:"received_location"`
		Replayed int64 `json:"replayed_location"`
	} `json:"xlog"`
}

// resetLoads restarts the count of Patroni's cluster loads that hasDetached uses.
func (w *memberWatch) resetLoads() {
	w.lastSeen = 0
	w.loads = 0
}

// hasDetached reports whether a standby has stopped replicating. It starts again only for a new
// primary or after a failsafe call.
//
// A standby without a WAL receiver may only be waiting to reconnect. Patroni removes
// primary_conninfo when it finds no leader and does not get the key. It loads the cluster at the
// start of a loop and once more just before that step, so the second load after it has seen the
// vacant key shows that the step is complete.
func (w *memberWatch) hasDetached(status *patroniStatus) bool {
	if !status.Unlocked {
		w.resetLoads()
		return false
	}
	if w.lastSeen != 0 && status.LastSeen != w.lastSeen {
		w.loads++
	}
	w.lastSeen = status.LastSeen
	runningStandby := status.Role == "replica" && status.State == "running"
	return w.loads >= 2 && runningStandby && status.Replication != "streaming"
}

// queryPatroni returns the status of a member, or nil if its Patroni does not answer. It connects
// only to a configured address of the member's host, because the URL that the member has published
// could lead anywhere. The placeholder host "unknown" is therefore always replaced.
func (f *FailoverProber) queryPatroni(
	ctx context.Context, s *witness.State, spec *cluster.MemberSpec, watch *memberWatch,
) *patroniStatus {
	raw := watch.apiURL
	if raw == "" {
		raw = "http://unknown:" + patroniPort
	}
	ctx, cancel := context.WithTimeout(ctx, failoverTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet,
		configuredMemberURL(s, &cluster.Member{Host: spec.Host}, raw, watch.tries), nil)
	if err != nil {
		return nil
	}
	req.Header.Set("User-Agent", "quorate-check")
	res, err := f.client.Do(req)
	if err != nil {
		watch.tries++
		return nil
	}
	defer res.Body.Close()
	var status patroniStatus
	if json.NewDecoder(io.LimitReader(res.Body, maxResponseBytes)).Decode(&status) != nil || status.State == "" {
		return nil
	}
	return &status
}

// mayWrite reports whether the database of a former primary accepts connections and is not known to
// be a standby. A database whose Patroni or agent hangs keeps accepting writes.
func (f *FailoverProber) mayWrite(
	ctx context.Context, s *witness.State, c *cluster.Cluster, spec *cluster.MemberSpec, watch *memberWatch,
) bool {
	// The protocol of a lease's service is not known, so only its agent can tell that it is
	// read-only.
	if m := c.MemberNamed(spec.Name); m != nil && c.Traits().AgentSessions {
		return m.Role == "primary"
	}
	port := portOf(watch.connURL)
	switch {
	case port != "":
	case spec.Port != 0:
		port = strconv.Itoa(int(spec.Port))
	case c.Traits().DefaultPort != 0:
		port = strconv.Itoa(int(c.Traits().DefaultPort))
	default:
		return false
	}
	accepts := func(address string) bool {
		ctx, cancel := context.WithTimeout(ctx, failoverTimeout)
		defer cancel()
		conn, err := f.Dial(ctx, "tcp", net.JoinHostPort(address, port))
		if err == nil {
			_ = conn.Close()
		}
		return err == nil
	}
	if !slices.ContainsFunc(s.HostAddresses(spec.Host), accepts) {
		return false
	}
	if !c.Traits().PatroniAPI {
		return true
	}
	status := f.queryPatroni(ctx, s, spec, watch)
	return status == nil || status.isWritable()
}

// isWritable reports whether Patroni runs a primary that it is not shutting down.
//
// A primary that demotes itself during a partition ends its sessions at once. It then waits up to
// wal_sender_timeout for its standbys, with its port open and its role unchanged.
func (s *patroniStatus) isWritable() bool {
	isPrimary := s.Role == "master" || s.Role == "primary"
	return isPrimary && s.State != "stopping"
}
