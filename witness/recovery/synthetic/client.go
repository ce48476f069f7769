package synthetic

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
)

// Writer makes the test writes of a [Client], one at a time.
type Writer interface {
	// Write makes one attempt, and fills in a.Result and the fields that follow it. It returns an
	// error if the result is not [Confirmed], and returns soon after ctx is done.
	Write(ctx context.Context, connect func(context.Context) (net.Conn, error), a *Attempt) error
	// Close closes the connection that the writer keeps. The next Write opens a new one.
	Close()
}

// retentionTime and maxAttemptsKept limit the recorded attempts. maxFastOutage is how long after
// the last confirmed write failures alone keep the client at [FastInterval], because a failure such
// as a wrong password does not end soon.
const (
	retentionTime   = time.Hour
	maxAttemptsKept = 40_000
	maxFastOutage   = 2 * time.Minute
)

// Client is the synthetic client of one witness for one cluster. It makes test writes at fixed
// intervals and records the results, from which the recovery time and the data loss of a failover
// or switchover are measured.
type Client struct {
	Env
	Settings
	Cluster     string
	Writer      Writer
	Description string // Description describes one attempt, for the report.
	// IsSetupError recognizes the driver's setup errors that do not wrap [ErrSetup]. It may be nil.
	IsSetupError func(error) bool

	defaultPort uint16 // defaultPort is used if neither the endpoint nor the member has a port.

	// The zero point of [Client.Now].
	origin           time.Time
	connectedAddress string // The address of the last connection. Only the running attempt uses it.

	mu sync.Mutex
	// attempts is only appended to and cut at the front, so a copy of the slice may be read without
	// the lock.
	attempts        []Attempt
	lastConfirmedAt time.Duration
	lastErr         error // The error of the last attempt.
	timeline        timeline
}

// New returns a client that does nothing until [Client.Run] is called.
func New(env Env, cluster string, s Settings, w Writer, description string) *Client {
	return &Client{
		Env:         env,
		Settings:    s,
		Cluster:     cluster,
		Writer:      w,
		Description: description,
		defaultPort: 5432,
		origin:      time.Now(),
	}
}

// Now returns the current time on the monotonic clock that the attempts use.
func (c *Client) Now() time.Duration { return time.Since(c.origin) }

// Attempts returns the recorded attempts, which must not be modified, and the error of the last
// attempt.
func (c *Client) Attempts() ([]Attempt, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.attempts, c.lastErr
}

// Run makes attempts until ctx is done. Attempts begin at fixed times. A start time that passes
// while an attempt hangs counts as part of that attempt's outage.
func (c *Client) Run(ctx context.Context) {
	defer c.Writer.Close()
	tick := time.NewTicker(FastInterval)
	defer tick.Stop()
	for last := -c.Interval; ctx.Err() == nil; {
		interval := c.currentInterval()
		isDue := c.Now()-last > interval-FastInterval/2
		if isDue || interval == FastInterval {
			last = c.Now()
			c.runAttempt(ctx, tick.C)
		}
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
}

// currentInterval returns the time between two attempts. That is [FastInterval] while a recovery
// plan works on the cluster, unless the plan only waits for standbys and takes backups. It is also
// FastInterval while the client or the cluster has a problem that began recently. Otherwise it is
// the configured interval.
func (c *Client) currentInterval() time.Duration {
	s := c.Node.State()
	cl := s.Cluster(c.Cluster)
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := s.OpenExecutionFor(c.Cluster); e != nil && !e.IsFinalizing() {
		return FastInterval
	}
	wroteRecently := c.lastConfirmedAt > 0 && c.Now()-c.lastConfirmedAt < maxFastOutage
	if wroteRecently && (c.lastErr != nil || isPrimaryUnstable(cl)) {
		return FastInterval
	}
	return c.Interval
}

// isPrimaryUnstable reports whether a cluster has no working primary, or may be about to change it.
// cl may be nil.
func isPrimaryUnstable(cl *cluster.Cluster) bool {
	if cl == nil {
		return false
	}
	if cl.LacksLivePrimary() || cl.CurrentTransition() != nil {
		return true
	}
	// OverdueRenewal is the Raft leader's report that the primary is late in renewing its lease.
	return cl.OverdueRenewal != nil || !cl.AcceptsWrites()
}

// runAttempt makes one attempt and records it. If the primary's address has changed, it closes the
// old connection first. It also cancels the attempt if the address changes while the attempt hangs.
func (c *Client) runAttempt(ctx context.Context, tick <-chan time.Time) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	// While the name has no address, the connection stays open, like the connections of
	// applications. Writes that the old primary still confirms then count as lost.
	isOutdated := func(address string) bool {
		current := c.Addresses()
		return address != "" && len(current) > 0 && !slices.Contains(current, address)
	}
	if isOutdated(c.connectedAddress) {
		c.Writer.Close()
		c.connectedAddress = ""
	}
	c.mu.Lock()
	c.timeline.isRunning = true
	c.mu.Unlock()
	attempt := Attempt{Started: c.Now()}
	done := make(chan error)
	connected := make(chan string)
	panics.Go(func() {
		err := panics.Try(func() error {
			return c.Writer.Write(ctx, func(ctx context.Context) (net.Conn, error) {
				conn, address, err := c.dialWithRetries(ctx)
				connected <- address
				return conn, err
			}, &attempt)
		})
		attempt.Ended = c.Now()
		done <- err
	})
	for {
		select {
		case c.connectedAddress = <-connected:
		case <-tick:
			if isOutdated(c.connectedAddress) { // A host without power never responds.
				cancel()
			}
		case err := <-done:
			c.recordAttempt(attempt, err)
			return
		}
	}
}

// dialWithRetries connects to the primary, and returns the connection and its address. It starts
// another connection at each [FastInterval], taking the addresses in turn, because the kernel would
// retry only after a second. It returns a dial error only once every address has been tried.
func (c *Client) dialWithRetries(ctx context.Context) (net.Conn, string, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type dialResult struct {
		conn net.Conn
		at   string
		err  error
	}
	results := make(chan dialResult)
	for i := 0; ; i++ {
		addresses := c.Addresses()
		if len(addresses) == 0 {
			return nil, "", errors.New(c.DescribeTarget() + " does not resolve to any address")
		}
		at := addresses[i%len(addresses)]
		panics.Go(func() {
			conn, err := c.Dial(ctx, "tcp", at)
			select {
			case results <- dialResult{conn, at, err}:
			case <-ctx.Done():
				if err == nil {
					_ = conn.Close()
				}
			}
		})
		select {
		case a := <-results:
			if a.err == nil || i+1 >= len(addresses) {
				return a.conn, a.at, a.err
			}
		case <-ctx.Done():
			return nil, "", fmt.Errorf("%s is not responding", addresses[0])
		case <-time.After(FastInterval):
		}
	}
}

// recordAttempt stores the result of an attempt, logs the beginning of an outage, and drops old
// attempts.
func (c *Client) recordAttempt(attempt Attempt, err error) {
	c.mu.Lock()
	previousErr := c.lastErr
	c.lastErr = err
	if attempt.Result == Confirmed {
		c.lastConfirmedAt = attempt.Ended
	}
	c.mu.Unlock()
	attempt.Interval = c.currentInterval()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.timeline.addAttempt(attempt, c.Interval, c.isSetupError(err))
	if err != nil && previousErr == nil && c.Log != nil {
		c.Log.Info("a test query failed. "+
			"Quorate sends these queries to measure downtime and data loss during a failover",
			"cluster", c.Cluster, "err", err)
	}
	// Only the first of consecutive failures is needed, so an outage of any length pushes nothing
	// out of the record. A failure with a timeline is kept, because a server responded with the
	// value of the counter, which may show lost writes.
	n := len(c.attempts)
	followsFailure := n > 0 && c.attempts[n-1].Result != Confirmed
	if attempt.Result == Failed && attempt.Timeline == 0 && followsFailure {
		return
	}
	c.attempts = append(c.attempts, attempt)
	for c.shouldDropOldest(attempt) {
		c.attempts = c.attempts[1:]
	}
}

// shouldDropOldest reports whether the oldest attempt is to be dropped after newest was recorded.
// Beyond maxAttemptsKept, it always is. Otherwise the last 1000 attempts that are older than
// retentionTime are kept, and nothing is dropped at the fast interval. The caller must hold c.mu.
func (c *Client) shouldDropOldest(newest Attempt) bool {
	if len(c.attempts) > maxAttemptsKept {
		return true
	}
	hasExpired := len(c.attempts) > 1000 && newest.Ended-c.attempts[1000].Ended > retentionTime
	return hasExpired && newest.Interval != FastInterval
}

// primaryDNSName returns the DNS name of the cluster's primary, or "" if the cluster has no DNS
// zone.
func (c *Client) primaryDNSName() string {
	if cl := c.Node.State().Cluster(c.Cluster); cl != nil && cl.Spec.Zone != "" {
		return "primary." + c.Cluster + "." + textutil.FQDN(cl.Spec.Zone)
	}
	return ""
}

// DescribeTarget returns the address or name to which attempts go, for use in messages.
func (c *Client) DescribeTarget() string {
	name := strings.TrimSuffix(c.primaryDNSName(), ".")
	return cmp.Or(c.Address, name, "the primary of "+c.Cluster)
}

// Addresses returns the host:port addresses to which attempts go now. That is the configured
// address if there is one. Otherwise the hosts come from this witness's DNS server, or from the
// state if there is no DNS server or zone.
func (c *Client) Addresses() (out []string) {
	s := c.Node.State()
	cl := s.Cluster(c.Cluster)
	if c.Address != "" {
		return []string{c.Address}
	} else if cl == nil {
		return nil
	}
	hosts, _ := s.PrimaryAddresses(c.Cluster)
	if name := c.primaryDNSName(); name != "" && c.Resolver != nil {
		hosts = c.Resolver.Addresses(name)
	}
	for _, host := range hosts {
		// The member on this host determines the port. If the primary shares its host with other
		// members, the primary is chosen.
		i := slices.IndexFunc(cl.Spec.Members, func(m cluster.MemberSpec) bool {
			return slices.Contains(s.HostAddresses(m.Host), host) && (m.Name == cl.Primary || m.Host != cl.PrimaryHost)
		})
		out = append(out, net.JoinHostPort(host, c.memberPort(cl, &cl.Spec.Members[max(i, 0)])))
	}
	return out
}

// DialPrimary connects to the first of [Client.Addresses] that accepts a connection.
func (c *Client) DialPrimary(ctx context.Context) (conn net.Conn, err error) {
	err = errors.New("the cluster has no primary, or no address was found for its primary")
	for _, address := range c.Addresses() {
		if conn, err = c.Dial(ctx, "tcp", address); err == nil {
			break
		}
	}
	return conn, err
}

// AddressOf returns the host:port of a configured member.
func (c *Client) AddressOf(s *witness.State, cl *cluster.Cluster, m *cluster.MemberSpec) string {
	return net.JoinHostPort(s.LocateMember(cl.Spec, m.Name).Address, c.memberPort(cl, m))
}

// memberPort returns the port at which to reach a member. It uses the first that is set of the
// endpoint's port, the member's configured port, the port in the URL that the member has reported,
// and the default port.
func (c *Client) memberPort(cl *cluster.Cluster, m *cluster.MemberSpec) string {
	port := cmp.Or(c.Port, m.Port)
	if reported := cl.MemberNamed(m.Name); reported != nil && port == 0 {
		if u, err := url.Parse(reported.ConnURL); err == nil {
			port = parsePort(u.Port())
		}
	}
	return strconv.Itoa(int(cmp.Or(port, c.defaultPort)))
}
