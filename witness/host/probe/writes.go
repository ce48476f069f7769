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

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

const (
	writesBusy  = 50 * time.Millisecond // between two questions while a change is under way
	writesHurry = 2 * time.Minute       // and for how long, at most
	writesFall  = 2                     // refusals until that is told
)

// WriteProber finds out between which two moments a primary stopped taking writes, and
// the next one began: it asks Patroni on the holder of each cluster, as load
// balancers do. Only reports use the answers. The fields are set before Run.
type WriteProber struct {
	Node   witness.Node
	Log    *slog.Logger
	Timing Timing
	Dial   func(ctx context.Context, network, addr string) (net.Conn, error)

	client *http.Client
	news   chan cluster.WriteObservation
}

// Run asks until ctx ends.
func (w *WriteProber) Run(ctx context.Context) error {
	w.Timing = w.Timing.withDefaults()
	w.client = &http.Client{
		Timeout:       w.Timing.Timeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			DialContext: w.Dial, DisableKeepAlives: true,
			TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, // nothing secret is sent, nothing decided by the answer
		},
	}
	w.news = make(chan cluster.WriteObservation, 1024)
	var reports panics.Jobs
	defer reports.Wait()
	reports.Loop(ctx, func() { w.report(ctx) })
	(&rota{
		node:    w.Node,
		timing:  w.Timing,
		hurry:   writesBusy,
		thrift:  2,
		covers:  func(_ *witness.State, c *cluster.Cluster) bool { return c.Traits().PatroniAPI },
		visitor: func() visit { return (&writer{w: w}).visit },
		align:   w.alignToSlot,
	}).run(ctx)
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
	return due.Add(margin - (w.Node.ElapsedAt(due).Sub(0)+margin+interval-offset)%interval)
}

// errMute is a Patroni that does not answer, as opposed to one that says no.
var errMute = errors.New("no response from Patroni")

// ask returns the standbys of a PostgreSQL that Patroni reports as primary, or an error.
// The position in
// the WAL comes from a query that Patroni makes for each answer; the state is
// "restarting" before PostgreSQL stops, too.
func (w *WriteProber) ask(ctx context.Context, apiURL string) ([]standby, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, apiURL, nil)
	if err != nil {
		return nil, err
	}
	// The same document as at /patroni, where Patroni sleeps for a second after a query that failed, and tries again.
	req.URL.Path = "/primary"
	req.Header.Set("User-Agent", "quorate-check")
	res, err := w.client.Do(req)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errMute, err)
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
	if err := json.NewDecoder(io.LimitReader(res.Body, maxAnswer)).Decode(&doc); err != nil {
		return nil, err
	}
	if doc.Xlog.Location == nil || doc.Role != "master" && doc.Role != "primary" {
		return nil, fmt.Errorf("the member's Patroni reports the role %q and the state %q", doc.Role, doc.State)
	}
	return doc.Replication, nil
}

// gssRequest asks PostgreSQL whether it encrypts by GSSAPI. It answers with one
// byte, without a login and without a line in its log.
var gssRequest = []byte{0, 0, 0, 8, 4, 210, 22, 48}

// alive returns nil if the PostgreSQL at a connection URL answers. A primary that has
// lost its Patroni takes writes until somebody stops it.
func (w *WriteProber) alive(ctx context.Context, connURL string) error {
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

// tenure is what this witness saw of a holder during its epoch. Zero times are
// moments that did not come yet.
type tenure struct {
	member  string
	epoch   uint64
	url     string    // of its Patroni
	conn    string    // of its PostgreSQL
	no      time.Time // the last refusal before the last answer that it takes writes
	yes     time.Time // that answer
	ended   time.Time // the first refusal since
	tries   int       // without an answer, before the first one
	refused int       // how many there were since
	told    bool      // the log knows that it takes no writes any more

	standbys []standby // as Patroni last reported them
	isolated bool      // this witness had no contact with a quorum at the time of yes
}

// writer watches one cluster.
type writer struct {
	w       *WriteProber
	cluster string
	seen    tenure
	hurry   time.Time // since when a change is under way
}

func (r *writer) visit(ctx context.Context, c *cluster.Cluster) bool {
	r.cluster = c.Name
	for c != nil && ctx.Err() == nil {
		lookCtx, cancel := r.untilNewEpoch(ctx, c)
		r.look(lookCtx, c)
		cancel()
		epoch := c.Epoch
		if c = r.w.Node.State().Cluster(r.cluster); c != nil && c.Epoch == epoch {
			break
		}
	}
	return r.changing(c)
}

// untilNewEpoch returns a context that ends when another member is promoted. A request to a silent
// former primary takes two timeouts, and would delay the first request to its successor.
func (r *writer) untilNewEpoch(ctx context.Context, c *cluster.Cluster) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	panics.Go(func() {
		defer cancel()
		for {
			changed := r.w.Node.Changed()
			if now := r.w.Node.State().Cluster(c.Name); now == nil || now.Epoch != c.Epoch {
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

// changing says whether the holder changes or is about to.
func (r *writer) changing(c *cluster.Cluster) bool {
	t := &r.seen
	now := c != nil && (c.CurrentTransition() != nil || c.SwitchoverRequested() || c.Primary != t.member || c.Epoch != t.epoch || t.yes.IsZero() || t.refused > 0)
	switch {
	case !now:
		r.hurry = time.Time{}
	case r.hurry.IsZero():
		r.hurry = time.Now()
	}
	return now && time.Since(r.hurry) < writesHurry
}

// look asks the holder once. While nobody holds the cluster it asks the last one,
// which stops before it gives up its key.
func (r *writer) look(ctx context.Context, c *cluster.Cluster) {
	t, member := &r.seen, cmp.Or(c.Primary, c.LastPrimary)
	if member != t.member || c.Epoch != t.epoch {
		if member != t.member && !t.yes.IsZero() && !t.told {
			if t.ended.IsZero() {
				t.ended = time.Now() // somebody else holds the cluster
			}
			r.tell(false, r.at(t.yes), t.ended)
		}
		*t = tenure{member: member, epoch: c.Epoch}
	}
	if s, m := r.w.Node.State(), c.MemberNamed(member); m != nil {
		t.url, t.conn = declaredURL(s, m, m.APIURL, t.tries), declaredURL(s, m, m.ConnURL, t.tries) // its key goes when its host is dead
	}
	if t.url == "" {
		return
	}
	sent, err := r.checkWritable(ctx)
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		r.refused(sent, err)
		return
	}
	switch {
	case t.told:
		r.tell(true, r.at(t.no), time.Now())
	case t.yes.IsZero():
		// After a start of this witness nobody knows how long that has been so.
		if after, ok := r.promotion(c); ok {
			r.tell(true, after, time.Now())
		}
	}
	t.yes, t.ended, t.refused, t.told = sent, time.Time{}, 0, false
	t.isolated = r.w.Node.View().NoQuorumFor > 0
}

// errNoLease is a primary that answers again after an outage, but has lost its lease meanwhile.
var errNoLease = errors.New("the primary has no lease")

// checkWritable returns nil if the member accepts commits, and when the deciding request was sent.
func (r *writer) checkWritable(ctx context.Context) (sent time.Time, err error) {
	t := &r.seen
	sent = time.Now()
	standbys, err := r.w.ask(ctx, t.url)
	// A running PostgreSQL shows only that writes continue. After an outage it may be a standby.
	writing := !t.yes.IsZero() && !t.told
	switch {
	case err == nil:
		t.standbys = standbys
	case errors.Is(err, errMute) && writing && t.conn != "":
		asked := time.Now()
		if r.w.alive(ctx, t.conn) != nil {
			return sent, err
		}
		sent = asked
	default:
		return sent, err
	}
	s := r.w.Node.State()
	c := s.Cluster(r.cluster)
	if c == nil || t.told && s.CurrentPrimary(c) != t.member {
		return sent, errNoLease
	}
	return sent, checkSyncStandbys(s, c, t.standbys)
}

func (r *writer) refused(sent time.Time, err error) {
	t := &r.seen
	t.no = sent
	if t.yes.IsZero() {
		if errors.Is(err, errMute) {
			t.tries++
		}
		return
	}
	if t.refused++; t.refused == 1 {
		t.ended = time.Now()
		if e := net.Error(nil); errors.As(err, &e) && e.Timeout() {
			t.ended = sent
		}
	}
	if t.refused >= writesFall && !t.told {
		t.told = true
		after := r.at(t.yes)
		if lost := (*standbyLostError)(nil); errors.As(err, &lost) {
			after = min(after, lost.since) // Commits have waited since before the loss was detected.
		}
		r.tell(false, after, t.ended)
	}
}

// promotion returns the last moment at which the new holder surely took no writes
// yet. ok is false if that is not known.
func (r *writer) promotion(c *cluster.Cluster) (after entry.Time, ok bool) {
	if len(c.Transitions) == 0 {
		return 0, false
	}
	run := c.Transitions[len(c.Transitions)-1]
	granted := run.Phase("promoted")
	if run.NewEpoch != r.seen.epoch || granted == nil || run.Phase(cluster.PhaseWritable) != nil && r.seen.no.IsZero() {
		return 0, false
	}
	if r.seen.no.IsZero() {
		return granted.At, true
	}
	return max(granted.At, r.at(r.seen.no)), true
}

func (r *writer) at(t time.Time) entry.Time { return r.w.Node.ElapsedAt(t) }

// tell queues what was seen. What nobody takes for so long is of no interest any more.
func (r *writer) tell(began bool, after entry.Time, before time.Time) {
	select {
	case r.w.news <- cluster.WriteObservation{
		Witness: r.w.Node.Name(), Cluster: r.cluster, Epoch: r.seen.epoch, Member: r.seen.member,
		Started: began, After: after, Before: max(r.at(before), after),
		Isolated: !began && r.seen.isolated,
	}:
	default:
	}
}

// report brings the news into the log, in their order.
func (w *WriteProber) report(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case seen := <-w.news:
			for ctx.Err() == nil {
				pctx, cancel := context.WithTimeout(ctx, reportMax)
				_, err := w.Node.Propose(pctx, seen)
				cancel()
				if err == nil {
					break
				}
				w.Log.Debug("cannot record whether the primary accepts writes; retrying", "err", err)
				retry.Sleep(ctx, reportEvery)
			}
		}
	}
}

// maxAnswer is how much of what a member says of itself is read.
const maxAnswer = 64 << 10
