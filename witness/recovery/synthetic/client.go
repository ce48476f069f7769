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
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
)

// Writer makes attempts, one at a time.
type Writer interface {
	// Write fills in the result and what follows it, and returns why that is not Confirmed. It returns soon after ctx ends.
	Write(ctx context.Context, connect func(context.Context) (net.Conn, error), a *Attempt) error
	// Close ends the connection that it keeps; the next Write makes another.
	Close()
}

// How much is remembered, and for how long failures alone make the client fast: a wrong password is no outage that ends soon.
const (
	keepTime     = time.Hour
	keepAttempts = 40_000
	troubleTime  = 2 * time.Minute
)

// Client is the synthetic client of one witness on one cluster.
type Client struct {
	Env
	Settings
	Cluster     string
	Writer      Writer
	Description string // what an attempt is, for the report

	defaultPort uint16 // used if neither the endpoint nor the member has a port

	origin time.Time
	at     string // where the last connection was made to; one attempt at a time uses it

	mu        sync.Mutex
	attempts  []Attempt // only appended to and cut at the front, so a copy of the slice may be read without the lock
	confirmed time.Duration
	trouble   error // of the last attempt
}

// New returns a client that does nothing before Run.
func New(env Env, cluster string, s Settings, w Writer, does string) *Client {
	return &Client{Env: env, Settings: s, Cluster: cluster, Writer: w, Description: does, defaultPort: 5432, origin: time.Now()}
}

// Now is the clock of attempts.
func (c *Client) Now() time.Duration { return time.Since(c.origin) }

// Attempts returns the record, which must not be changed, and why the last attempt failed.
func (c *Client) Attempts() ([]Attempt, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.attempts, c.trouble
}

// Run makes attempts until ctx ends. They begin at fixed times; those that fall into an attempt that hangs are outage with it.
func (c *Client) Run(ctx context.Context) {
	defer c.Writer.Close()
	tick := time.NewTicker(FastInterval)
	defer tick.Stop()
	for last := -c.Interval; ctx.Err() == nil; {
		if every := c.every(); c.Now()-last > every-FastInterval/2 || every == FastInterval {
			last = c.Now()
			c.attempt(ctx, tick.C)
		}
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
}

// every is the time between two attempts, as things are.
func (c *Client) every() time.Duration {
	s := c.Node.State()
	cl := s.Cluster(c.Cluster)
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := s.OpenExecutionFor(c.Cluster); e != nil && !e.IsFinalizing() || c.confirmed > 0 && c.Now()-c.confirmed < troubleTime &&
		(c.trouble != nil || cl != nil && (cl.LacksLivePrimary() || cl.CurrentTransition() != nil || cl.OverdueRenewal != nil || !cl.AcceptsWrites())) {
		return FastInterval
	}
	return c.Interval
}

func (c *Client) attempt(ctx context.Context, tick <-chan time.Time) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	// While the name has no address the connection stays, as those of applications do: what the old primary still confirms is lost.
	moved := func(at string) bool {
		now := c.Addresses()
		return at != "" && len(now) > 0 && !slices.Contains(now, at)
	}
	if moved(c.at) {
		c.Writer.Close()
		c.at = ""
	}
	a, done, connected := Attempt{Started: c.Now()}, make(chan error), make(chan string)
	panics.Go(func() {
		err := panics.Try(func() error {
			return c.Writer.Write(ctx, func(ctx context.Context) (net.Conn, error) {
				conn, at, err := c.connect(ctx)
				connected <- at
				return conn, err
			}, &a)
		})
		a.Ended = c.Now()
		done <- err
	})
	for {
		select {
		case c.at = <-connected:
		case <-tick:
			if moved(c.at) { // a host without power never answers
				cancel()
			}
		case err := <-done:
			c.record(a, err)
			return
		}
	}
}

// connect begins another connection at each tick until one is answered: the kernel would try again only after a second.
func (c *Client) connect(ctx context.Context) (net.Conn, string, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		conn net.Conn
		at   string
		err  error
	}
	answers := make(chan answer)
	for i := 0; ; i++ {
		all := c.Addresses()
		if len(all) == 0 {
			return nil, "", errors.New(c.DescribeTarget() + " does not resolve to any address")
		}
		at := all[i%len(all)]
		panics.Go(func() {
			conn, err := c.Dial(ctx, "tcp", at)
			select {
			case answers <- answer{conn, at, err}:
			case <-ctx.Done():
				if err == nil {
					_ = conn.Close()
				}
			}
		})
		select {
		case a := <-answers:
			if a.err == nil || i+1 >= len(all) {
				return a.conn, a.at, a.err
			}
		case <-ctx.Done():
			return nil, "", fmt.Errorf("%s is not responding", all[0])
		case <-time.After(FastInterval):
		}
	}
}

func (c *Client) record(a Attempt, err error) {
	c.mu.Lock()
	was := c.trouble
	if c.trouble = err; a.Result == Confirmed {
		c.confirmed = a.Ended
	}
	c.mu.Unlock()
	a.Interval = c.every()
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil && was == nil && c.Log != nil {
		c.Log.Info("the synthetic client, which measures RTO and RPO, cannot use the service", "cluster", c.Cluster, "err", err)
	}
	// Of a row of failures the first says it all, so an outage of any length pushes nothing out of the record.
	if n := len(c.attempts); a.Result == Failed && a.Timeline == 0 && n > 0 && c.attempts[n-1].Result != Confirmed {
		return
	}
	c.attempts = append(c.attempts, a)
	for len(c.attempts) > keepAttempts || len(c.attempts) > 1000 && a.Ended-c.attempts[1000].Ended > keepTime && a.Interval != FastInterval {
		c.attempts = c.attempts[1:]
	}
}

// name is that of the cluster's primary, or "" if it has none.
func (c *Client) name() string {
	if cl := c.Node.State().Cluster(c.Cluster); cl != nil && cl.Spec.Zone != "" {
		return "primary." + c.Cluster + "." + textutil.FQDN(cl.Spec.Zone)
	}
	return ""
}

// DescribeTarget says where attempts go.
func (c *Client) DescribeTarget() string {
	return cmp.Or(c.Address, c.name(), "the primary of "+c.Cluster)
}

// Addresses are where attempts go now, with ports.
func (c *Client) Addresses() (out []string) {
	s := c.Node.State()
	cl := s.Cluster(c.Cluster)
	if c.Address != "" {
		return []string{c.Address}
	} else if cl == nil {
		return nil
	}
	hosts, _ := s.PrimaryAddresses(c.Cluster)
	if name := c.name(); name != "" && c.Resolver != nil {
		hosts = c.Resolver.Addresses(name)
	}
	for _, host := range hosts {
		i := slices.IndexFunc(cl.Spec.Members, func(m cluster.MemberSpec) bool {
			return slices.Contains(s.HostAddresses(m.Host), host) && (m.Name == cl.Primary || m.Host != cl.PrimaryHost)
		})
		out = append(out, net.JoinHostPort(host, c.port(cl, &cl.Spec.Members[max(i, 0)])))
	}
	return out
}

// DialPrimary connects to the first of [Client.Addresses] that accepts a connection.
func (c *Client) DialPrimary(ctx context.Context) (conn net.Conn, err error) {
	err = errors.New("no address is known for the primary")
	for _, address := range c.Addresses() {
		if conn, err = c.Dial(ctx, "tcp", address); err == nil {
			break
		}
	}
	return conn, err
}

// AddressOf returns the host:port of a declared member.
func (c *Client) AddressOf(s *witness.State, cl *cluster.Cluster, m *cluster.MemberSpec) string {
	return net.JoinHostPort(s.LocateMember(cl.Spec, m.Name).Address, c.port(cl, m))
}

func (c *Client) port(cl *cluster.Cluster, m *cluster.MemberSpec) string {
	port := cmp.Or(c.Port, m.Port)
	if said := cl.MemberNamed(m.Name); said != nil && port == 0 {
		if u, err := url.Parse(said.ConnURL); err == nil {
			port = portOf(u.Port())
		}
	}
	return strconv.Itoa(int(cmp.Or(port, c.defaultPort)))
}
