package synthetic

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery"
)

// Session is a connection to a database that stores named counters. A session is closed after its
// first error, so that the next attempt reaches the current primary even through a proxy.
type Session interface {
	// Read returns a counter, which is 0 if it does not exist. It fails unless the server is a
	// primary.
	Read(ctx context.Context, name string) (Reading, error)
	// Increment adds 1 to a counter. If synchronous is set, the write is confirmed only once a
	// replica has it. The error is nil if and only if the result is [Confirmed].
	Increment(ctx context.Context, name string, synchronous bool) (int64, Result, error)
	Close()
}

// Reading is the value of a counter on a primary.
type Reading struct {
	Value       int64
	Server      string // Server identifies the server that answered.
	Synchronous bool   // Synchronous reports that the server is set to wait for a replica.
}

// Database is what a [Counter] needs to know about one kind of server.
type Database struct {
	// Open logs in over a connection, and closes the connection if it fails.
	Open func(context.Context, net.Conn) (Session, error)
	// Port is used if neither the endpoint nor the member has a port.
	Port uint16
	// Description describes one attempt for the report, such as "updates its row".
	Description string
}

// ErrSetup is wrapped by the errors of a server that rejects the account, or lacks the table
// or a privilege.
var ErrSetup = errors.New("the server is not prepared for Quorate (see docs/guides/measuring.md)")

// Counter is the endpoint driver for a database in which each witness increments its own counter.
// It measures RTO and RPO. It connects only to the address that clients use, never to a replica.
type Counter struct {
	*Client
	db Database
}

// NewCounter returns a driver that does nothing before Run.
func NewCounter(env Env, cluster string, s Settings, db Database) *Counter {
	c := &Counter{db: db}
	c.Client = New(env, cluster, s, &counterWriter{counter: c}, db.Description)
	c.defaultPort = db.Port
	return c
}

// RunStep runs a step of kind check or verify. It changes nothing in the database.
func (c *Counter) RunStep(ctx context.Context, input recovery.StepInput) recovery.Outcome {
	change := LastPrimaryChange(c.Node.State(), input, c.Cluster)
	if input.Step.Kind == recovery.StepCheck {
		return c.runCheckStep(ctx, input, change)
	}
	if !slices.Contains(input.Step.Checks, recovery.CheckLoss) {
		return recovery.Outcome{
			Text: "nothing was verified. For this type of database, Quorate can check only for data loss. Set " +
				"`checks: [loss]` in the step",
		}
	}
	outage, err := c.Measure(ctx, change)
	if err != nil {
		return EvaluateFindings(change.Execution, "RTO and RPO were not measured, because too few test writes "+
			"succeeded",
			[]health.Finding{
				{Rule: RuleClient, Verdict: health.No, Text: err.Error()},
			})
	}
	// LastBefore is the last confirmed write before the outage.
	if !outage.LastBefore.Sync {
		// The primary had stopped waiting for its replica, which also releases the commit that is
		// waiting at that moment. That commit looks synchronous to the client, but it is not.
		outage.LostSynchronous = 0
	}
	out := EvaluateFindings(change.Execution, outage.Describe(), outage.Violations(change))
	out.Findings = append(out.Findings, outage.CheckObjectives(change.Target.Objectives)...)
	out.Measurement = &outage.Measurement
	return out
}

// WriteAndRead logs in as a new client would, increments a counter and reads it back. The name must
// not be that of a witness. It returns the name or address that it used, also with an error.
// Database health checks use it to test that a client can commit a write.
func (c *Counter) WriteAndRead(ctx context.Context, name string) (through string, err error) {
	through = c.DescribeTarget()
	raw, err := c.DialPrimary(ctx)
	if err != nil {
		return through, err
	}
	session, err := c.db.Open(ctx, raw)
	if err != nil {
		return through, err
	}
	defer session.Close()
	before, err := session.Read(ctx, name)
	if err != nil {
		return through, err
	}
	written, _, err := session.Increment(ctx, name, before.Synchronous)
	if err != nil {
		return through, fmt.Errorf("the test write failed: %w", err)
	}
	after, err := session.Read(ctx, name)
	if err == nil && after.Value < written {
		err = fmt.Errorf("the test value %d was committed, but %d was read back. "+
			"Check whether a proxy sends reads to a replica",
			written, after.Value)
	}
	return through, err
}

// counterWriter makes the attempts of a [Counter].
type counterWriter struct {
	counter *Counter
	session Session

	// These databases have no timelines, so the writer counts how often the server has changed.
	server   string
	timeline uint32
}

func (w *counterWriter) Close() {
	if w.session != nil {
		w.session.Close()
		w.session = nil
	}
}

// Write reads the counter before it increments it. The value that survived a failover is therefore
// known even if the response to the first write on the new primary never arrives.
func (w *counterWriter) Write(ctx context.Context, connect func(context.Context) (net.Conn, error), a *Attempt) error {
	c := w.counter
	if w.session == nil {
		session, err := Login(ctx, connect, c.db.Open, c.Address != "")
		if err != nil {
			return err
		}
		w.session = session
	}
	before, err := w.session.Read(ctx, c.Node.Name())
	if err != nil {
		w.Close()
		return err
	}
	n, result, err := w.session.Increment(ctx, c.Node.Name(), before.Synchronous)
	if err != nil {
		w.Close()
	}
	if result == Failed {
		return err
	}
	if w.timeline == 0 || w.server != before.Server {
		w.server = before.Server
		w.timeline++
	}
	a.Result = result
	a.FoundValue = before.Value
	a.WrittenValue = max(n, before.Value+1) // n is 0 if no response arrived.
	a.Timeline = w.timeline
	a.Sync = before.Synchronous
	return err
}
