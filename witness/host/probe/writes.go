package probe

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/httpprobe"
	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

const (
	// fastPollInterval is the time between two queries while the primary is changing.
	fastPollInterval = 50 * time.Millisecond
	maxFastPollTime  = 2 * time.Minute // maxFastPollTime limits how long fast polling lasts.
	// failuresUntilReport is the number of failed checks after which an outage is reported.
	failuresUntilReport = 2
	// withdrawalInterval is the time that a queued report gets to reach the Raft log before an
	// outdated report of an outage is withdrawn again.
	withdrawalInterval = 10 * time.Second
	// rejectionPause is the time without queries after Patroni has rejected a TLS handshake. With
	// verify_client: required, Patroni 3.0.2 logs a stack trace for each query.
	rejectionPause = 5 * time.Minute
)

// WriteProber measures write outages. It finds the interval in which a primary stopped accepting
// writes, and the interval in which writes resumed. Like a load balancer, it polls Patroni on the
// primary of each cluster. Only reports and the health status use the results. Set the exported
// fields before calling Run.
type WriteProber struct {
	Node   witness.Node
	Log    *slog.Logger
	Timing Timing
	Dial   func(ctx context.Context, network, addr string) (net.Conn, error)

	client       *http.Client
	observations chan cluster.WriteObservation
}

// Run polls the primaries and reports changes until ctx ends.
func (w *WriteProber) Run(ctx context.Context) error {
	w.Timing = w.Timing.withDefaults()
	w.client = &http.Client{
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: httpprobe.Wrap(&http.Transport{
			DialContext: w.Dial, DisableKeepAlives: true,
			// Nothing secret is sent, and no decision depends on the response.
			TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
		}),
	}
	w.observations = make(chan cluster.WriteObservation, 1024)
	var reports panics.Jobs
	defer reports.Wait()
	reports.Loop(ctx, func() { w.proposeObservations(ctx) })
	// The scheduler calls visitCluster for each Patroni cluster, and does so every fastPollInterval
	// while that returns true. slowdown spaces the routine visits further apart if there are many
	// clusters.
	polls := &scheduler{
		node:             w.Node,
		timing:           w.Timing,
		troubledInterval: fastPollInterval,
		slowdown:         2,
		covers:           func(_ *witness.State, c *cluster.Cluster) bool { return c.Traits().PatroniAPI },
		newVisit:         func() visitFunc { return (&writeWatcher{prober: w}).visitCluster },
		align:            w.alignToSlot,
	}
	polls.run(ctx)
	return nil
}

// alignToSlot moves a routine visit back to the last time slot of this witness. The witnesses take
// turns within one interval, so three of them locate the last write three times as precisely.
func (w *WriteProber) alignToSlot(due time.Time) time.Time {
	voters := slices.Sorted(slices.Values(w.Node.View().Voters))
	turn := slices.Index(voters, w.Node.Name())
	if turn < 0 {
		return due
	}
	interval := w.Timing.Interval
	offset := interval * time.Duration(turn) / time.Duration(len(voters))
	// The margin keeps a visit that began just before its slot from being repeated in that slot.
	margin := interval / 10
	sinceSlot := (w.Node.ElapsedAt(due).Sub(0) + margin + interval - offset) % interval
	return due.Add(margin - sinceSlot)
}

// errPatroniNoResponse means that Patroni did not respond, as opposed to reporting that the member
// is not a primary.
var errPatroniNoResponse = errors.New("no response from Patroni")

// queryPrimary asks Patroni whether its PostgreSQL is a running primary. It returns the standbys if
// so, and otherwise an error.
//
// The test is the presence of the WAL position, which comes from a query that Patroni runs for each
// response. The state is unreliable, because it is "restarting" even before PostgreSQL stops.
func (w *WriteProber) queryPrimary(ctx context.Context, apiURL string) ([]standby, error) {
	ctx, cancel := context.WithTimeout(ctx, w.Timing.Timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, apiURL, nil)
	if err != nil {
		return nil, err
	}
	// /primary returns the same document as /patroni, but at /patroni, Patroni sleeps for a second
	// and retries after a failed query.
	req.URL.Path = "/primary"
	req.Header.Set("User-Agent", "quorate-check")
	res, err := w.client.Do(req)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errPatroniNoResponse, err)
	}
	defer res.Body.Close()
	var doc struct {
		State string `json:"state"`
		Role  string `json:"role"`
		Xlog  struct {
			Location *int64 `json:"location"`
		} `json:"xlog"`
		Replication []standby `json:"replication"`
	}
	if err := json.NewDecoder(io.LimitReader(res.Body, maxResponseBytes)).Decode(&doc); err != nil {
		return nil, err
	}
	if doc.Xlog.Location == nil || doc.Role != "master" && doc.Role != "primary" {
		return nil, fmt.Errorf("the member's Patroni reports the role %q and the state %q", doc.Role, doc.State)
	}
	return doc.Replication, nil
}

// gssRequest asks PostgreSQL whether it supports GSSAPI encryption. PostgreSQL responds with one
// byte, without a login and without a line in its log.
var gssRequest = []byte{0, 0, 0, 8, 4, 210, 22, 48}

// pingPostgres returns nil if the PostgreSQL server at a connection URL responds. A primary whose
// Patroni has died keeps accepting writes until it is stopped.
func (w *WriteProber) pingPostgres(ctx context.Context, connURL string) error {
	u, err := url.Parse(connURL)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, w.Timing.Timeout)
	defer cancel()
	conn, err := w.Dial(ctx, "tcp", u.Host)
	if err != nil {
		return err
	}
	defer conn.Close()
	deadline, _ := ctx.Deadline()
	if err := conn.SetDeadline(deadline); err != nil {
		return err
	}
	if _, err := conn.Write(gssRequest); err != nil {
		return err
	}
	_, err = io.ReadFull(conn, make([]byte, 1))
	return err
}

// primaryRecord is what this witness has observed of one primary during its epoch, which lasts from
// one promotion to the next. A zero time means that the event has not happened yet.
type primaryRecord struct {
	member       string
	epoch        uint64
	apiURL       string    // apiURL is the URL of the member's Patroni.
	connURL      string    // connURL is the URL of the member's PostgreSQL.
	lastFailure  time.Time // lastFailure is when the most recent failed check was sent.
	lastWritable time.Time // lastWritable is when the most recent successful check was sent.
	lastReport   time.Time // lastReport is when the most recent observation was queued.
	outageSeenAt time.Time // outageSeenAt is the time of the first failure after lastWritable.
	rejectedAt   time.Time // rejectedAt is when Patroni last rejected a TLS handshake.
	// tries counts the unanswered queries before the first success, and selects the next address of
	// the host.
	tries          int
	failures       int  // failures counts the failed checks since lastWritable.
	unanswered     bool // unanswered is true if Patroni did not respond to the most recent failed check.
	outageReported bool // outageReported is true if the end of writes has been reported.

	standbys []standby // standbys is the list that Patroni last reported.
	// isolated is true if this witness had no contact with a quorum at lastWritable. It was then
	// probably cut off together with the primary, and saw writes that outside clients could not
	// make.
	isolated bool
}

// writeWatcher tracks whether the primary of one cluster accepts writes.
type writeWatcher struct {
	prober        *WriteProber
	cluster       string
	primary       primaryRecord
	changingSince time.Time // changingSince is when fast polling began, or zero.
}

// visitCluster polls the primary, and polls again at once if a new primary was promoted meanwhile.
// It reports whether the cluster needs fast polling.
func (r *writeWatcher) visitCluster(ctx context.Context, c *cluster.Cluster) bool {
	r.cluster = c.Name
	for c != nil && ctx.Err() == nil {
		pollCtx, cancel := r.untilNewEpoch(ctx, c)
		r.pollPrimary(pollCtx, c)
		cancel()
		epoch := c.Epoch
		c = r.prober.Node.State().Cluster(r.cluster)
		if c != nil && c.Epoch == epoch {
			break
		}
	}
	return r.needsFastPolling(c)
}

// untilNewEpoch returns a context that ends when another member is promoted. A request to a silent
// former primary takes two timeouts, and would delay the first request to its successor.
func (r *writeWatcher) untilNewEpoch(ctx context.Context, c *cluster.Cluster) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	panics.Go(func() {
		defer cancel()
		for {
			changed := r.prober.Node.Changed()
			if now := r.prober.Node.State().Cluster(c.Name); now == nil || now.Epoch != c.Epoch {
				return
			}
			select {
			case <-ctx.Done():
				return
			case <-changed:
			}
		}
	})
	return ctx, cancel
}

// needsFastPolling reports whether the primary is changing or about to change, and that state has
// lasted for less than maxFastPollTime. c may be nil.
func (r *writeWatcher) needsFastPolling(c *cluster.Cluster) bool {
	if c == nil || !r.isPrimaryChanging(c) {
		r.changingSince = time.Time{}
		return false
	}
	if r.changingSince.IsZero() {
		r.changingSince = time.Now()
	}
	return time.Since(r.changingSince) < maxFastPollTime
}

// isPrimaryChanging reports whether a switchover or a failover is under way or requested, or the
// current primary was not writable at the last poll.
func (r *writeWatcher) isPrimaryChanging(c *cluster.Cluster) bool {
	if c.CurrentTransition() != nil || c.SwitchoverRequested() {
		return true
	}
	isNewPrimary := c.Primary != r.primary.member || c.Epoch != r.primary.epoch
	notWritable := r.primary.lastWritable.IsZero() || r.primary.failures > 0
	return isNewPrimary || notWritable
}

// pollPrimary checks once whether the primary accepts writes, and queues an observation if writes
// have started or ended. While the cluster has no primary, it checks the last one, because a
// primary stops before it releases the leader key.
func (r *writeWatcher) pollPrimary(ctx context.Context, c *cluster.Cluster) {
	primary := &r.primary
	member := cmp.Or(c.Primary, c.LastPrimary)
	if member != primary.member || c.Epoch != primary.epoch {
		if member != primary.member && !primary.lastWritable.IsZero() && !primary.outageReported {
			if primary.outageSeenAt.IsZero() {
				primary.outageSeenAt = time.Now() // Another member has become primary.
			}
			r.queueObservation(false, r.elapsedAt(primary.lastWritable), primary.outageSeenAt)
		}
		*primary = primaryRecord{member: member, epoch: c.Epoch}
	}
	s := r.prober.Node.State()
	// The member's key is deleted when its host dies. The previous URLs are kept in that case.
	if m := c.MemberNamed(member); m != nil {
		primary.apiURL = configuredMemberURL(s, m, m.APIURL, primary.tries)
		primary.connURL = configuredMemberURL(s, m, m.ConnURL, primary.tries)
	}
	if primary.apiURL == "" {
		return
	}
	sent, err := r.checkWritable(ctx)
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		r.recordFailure(sent, err)
		return
	}
	isolated := r.prober.Node.View().NoQuorumFor > 0
	ownReport := slices.IndexFunc(c.WritesStopped, func(w cluster.WriteObservation) bool {
		return w.Witness == r.prober.Node.Name() && w.Epoch == primary.epoch
	})
	switch {
	case primary.outageReported:
		r.queueObservation(true, r.elapsedAt(primary.lastFailure), time.Now())
	case ownReport >= 0 && !isolated && time.Since(primary.lastReport) > withdrawalInterval:
		// This witness has restarted since it reported an outage, or its queue was full when the
		// outage ended.
		r.queueObservation(true, c.WritesStopped[ownReport].Before, time.Now())
	case primary.lastWritable.IsZero():
		// If this witness has just started, it may not know how long the primary has been writable.
		if after, ok := r.lastUnwritableTime(c); ok {
			r.queueObservation(true, after, time.Now())
		}
	}
	primary.lastWritable = sent
	primary.outageSeenAt = time.Time{}
	primary.failures = 0
	primary.outageReported = false
	primary.isolated = isolated
}

// errNoLease means that a primary responds again after an outage, but has lost its lease meanwhile.
var errNoLease = errors.New("the primary has no lease")

// checkWritable returns a nil error if the member accepts commits. sent is when the deciding
// request was sent. If Patroni stops responding while the primary is writable, a response from
// PostgreSQL itself is enough.
func (r *writeWatcher) checkWritable(ctx context.Context) (sent time.Time, err error) {
	primary := &r.primary
	sent = time.Now()
	standbys, err := r.queryUnlessRejected(ctx)
	// A running PostgreSQL shows only that writes continue. After an outage it may be a standby.
	writing := !primary.lastWritable.IsZero() && !primary.outageReported
	switch {
	case err == nil:
		primary.standbys = standbys
	case errors.Is(err, errPatroniNoResponse) && writing && primary.connURL != "":
		asked := time.Now()
		if r.prober.pingPostgres(ctx, primary.connURL) != nil {
			return sent, err
		}
		sent = asked
	default:
		return sent, err
	}
	s := r.prober.Node.State()
	c := s.Cluster(r.cluster)
	if c == nil || primary.outageReported && s.CurrentPrimary(c) != primary.member {
		return sent, errNoLease
	}
	return sent, checkSyncStandbys(s, c, primary.standbys)
}

// queryUnlessRejected queries the primary's Patroni, unless it has recently rejected a TLS handshake.
// During an outage it always queries Patroni, because only Patroni can show that the outage has ended.
func (r *writeWatcher) queryUnlessRejected(ctx context.Context) ([]standby, error) {
	primary := &r.primary
	wasRejected := time.Since(primary.rejectedAt) < rejectionPause
	if wasRejected && primary.failures == 0 {
		return nil, errPatroniNoResponse
	}
	standbys, err := r.prober.queryPrimary(ctx, primary.apiURL)
	if isTLSAlert(err) && !wasRejected {
		primary.rejectedAt = time.Now()
		r.prober.Log.Info("this witness cannot measure the write outages of a cluster. Patroni's REST API "+
			"rejects its TLS connections. If Patroni has `verify_client: required`, change it to `optional`",
			"cluster", r.cluster, "member", primary.member, "err", err)
	}
	return standbys, err
}

// isTLSAlert reports whether the server has ended a TLS connection with a fatal alert. crypto/tls
// identifies that case only by the name of the operation.
func isTLSAlert(err error) bool {
	opErr, ok := errors.AsType[*net.OpError](err)
	return ok && opErr.Op == "remote error"
}

// recordFailure records a failed check that was sent at the given time. If the primary was writable
// before, it reports the end of writes after failuresUntilReport failures.
func (r *writeWatcher) recordFailure(sent time.Time, err error) {
	primary := &r.primary
	primary.lastFailure = sent
	primary.unanswered = errors.Is(err, errPatroniNoResponse)
	if primary.lastWritable.IsZero() {
		if primary.unanswered {
			primary.tries++
		}
		return
	}
	primary.failures++
	if primary.failures == 1 {
		primary.outageSeenAt = time.Now()
		var netErr net.Error
		if errors.As(err, &netErr) && netErr.Timeout() {
			// A request that timed out was already failing when it was sent.
			primary.outageSeenAt = sent
		}
	}
	if primary.failures >= failuresUntilReport && !primary.outageReported {
		primary.outageReported = true
		after := r.elapsedAt(primary.lastWritable)
		var lost *standbyLostError
		if errors.As(err, &lost) {
			after = min(after, lost.since) // Commits have waited since before the loss was detected.
		}
		r.queueObservation(false, after, primary.outageSeenAt)
	}
}

// lastUnwritableTime returns the last time at which the new primary certainly did not accept writes
// yet: its promotion, or a later failed check. ok is false if that time is unknown.
func (r *writeWatcher) lastUnwritableTime(c *cluster.Cluster) (after entry.Time, ok bool) {
	if len(c.Transitions) == 0 {
		return 0, false
	}
	transition := c.Transitions[len(c.Transitions)-1]
	promoted := transition.Phase("promoted")
	if transition.NewEpoch != r.primary.epoch || promoted == nil {
		return 0, false
	}
	if r.primary.lastFailure.IsZero() {
		if transition.Phase(cluster.PhaseWritable) != nil {
			return 0, false // The start of writes is already recorded, and this witness cannot refine it.
		}
		return promoted.At, true
	}
	failedAt := r.elapsedAt(r.primary.lastFailure)
	if r.primary.unanswered && failedAt.Sub(promoted.At) > maxFastPollTime {
		return 0, false // A firewall or a TLS setting can block the REST API while the primary accepts writes.
	}
	return max(promoted.At, failedAt), true
}

// elapsedAt converts a local time to the clock of entry.Log.Elapsed, which reports use.
func (r *writeWatcher) elapsedAt(t time.Time) entry.Time { return r.prober.Node.ElapsedAt(t) }

// queueObservation queues the report that writes started, or ended, between after and before. If
// the queue is full, the observation is dropped, because it would be outdated by the time it was
// written.
func (r *writeWatcher) queueObservation(started bool, after entry.Time, before time.Time) {
	r.primary.lastReport = time.Now()
	select {
	case r.prober.observations <- cluster.WriteObservation{
		Witness: r.prober.Node.Name(), Cluster: r.cluster, Epoch: r.primary.epoch, Member: r.primary.member,
		Started: started, After: after, Before: max(r.elapsedAt(before), after),
		Isolated: !started && r.primary.isolated,
	}:
	default:
	}
}

// proposeObservations writes the queued observations to the Raft log in order, until ctx ends. It
// retries each one until it succeeds.
func (w *WriteProber) proposeObservations(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case observation := <-w.observations:
			for ctx.Err() == nil {
				proposeCtx, cancel := context.WithTimeout(ctx, reportTimeout)
				_, err := w.Node.Propose(proposeCtx, observation)
				cancel()
				if err == nil {
					break
				}
				w.Log.Debug("cannot record whether the primary accepts writes; retrying", "err", err)
				retry.Sleep(ctx, reportInterval)
			}
		}
	}
}

// maxResponseBytes limits how much of a Patroni response is read.
const maxResponseBytes = 64 << 10
