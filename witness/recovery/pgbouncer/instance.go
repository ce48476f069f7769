package pgbouncer

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness/recovery/drain"
)

const (
	// missProbability is the accepted chance that a search overlooks a process.
	missProbability = 1e-4
	// searchValidity is how long a step relies on the result of a search.
	searchValidity = time.Minute
	maxBatch       = 16
	maxLogins      = 2000
)

// instance is the PgBouncer at one address. Several processes may share the address, through
// so_reuseport or socket activation. The kernel then assigns each new connection to one of them at
// random, and every process has its own pools and its own pause.
//
// The instance keeps a session on each process. That also guarantees that a pause can be ended: with
// auth_query, a new login may need the very database that is paused.
type instance struct {
	*account
	address string

	lock      chan struct{} // It guards the fields below.
	processes []*process
	searched  time.Time // When the list of processes was last known to be complete.
}

// process is one PgBouncer process.
type process struct {
	*console
	spares []*console // Further sessions, for commands that block.
}

// with calls f while no other goroutine uses the instance. Sessions that have ended are dropped first.
func (in *instance) with(ctx context.Context, f func() error) error {
	select {
	case in.lock <- struct{}{}:
		defer func() { <-in.lock }()
	case <-ctx.Done():
		return ctx.Err()
	}
	_ = in.eachProcess(func(p *process) error { return p.exec(ctx, "SHOW VERSION") })
	in.processes = slices.DeleteFunc(in.processes, func(p *process) bool {
		if p.IsClosed() {
			in.searched = time.Time{}
		}
		return p.IsClosed()
	})
	defer in.closeSpares()
	return f()
}

// eachProcess calls f for all known processes in parallel, and returns the first error.
func (in *instance) eachProcess(f func(*process) error) error {
	errs := make([]error, len(in.processes))
	var group panics.Group
	for i, p := range in.processes {
		group.Go(func() { errs[i] = f(p) })
	}
	group.Wait()
	return cmp.Or(errs...)
}

func (in *instance) closeSpares() {
	for _, p := range in.processes {
		for _, spare := range p.spares {
			spare.Close()
		}
		p.spares = nil
	}
}

func (in *instance) close() {
	in.lock <- struct{}{}
	defer func() { <-in.lock }()
	for _, p := range in.processes {
		p.Close()
	}
	in.processes = nil
	in.searched = time.Time{}
}

// loginsToConfirm returns after how many logins without a new process n processes are taken to be
// all. Each login would have missed one more process with the probability n/(n+1).
func loginsToConfirm(n int) int {
	return int(math.Ceil(math.Log(missProbability) / math.Log(float64(n)/float64(n+1))))
}

// search logs in until it has a session on every process, and that many spare sessions on each. It
// relies on an earlier search if that is younger than maxAge.
func (in *instance) search(ctx context.Context, maxAge time.Duration, spares int) error {
	lacksSpares := func(p *process) bool { return len(p.spares) < spares }
	isComplete := !in.searched.IsZero() && time.Since(in.searched) < maxAge
	confirmations := 0
	for logins := 0; !isComplete || slices.ContainsFunc(in.processes, lacksSpares); {
		known := len(in.processes)
		size := 1 // The first login shows whether the account is valid.
		if isComplete {
			size = min(known*known*spares, maxBatch)
		} else if known > 0 {
			size = min(loginsToConfirm(known)-confirmations, maxBatch)
		}
		if logins += size; logins > maxLogins {
			return drain.PermanentError("cannot count the PgBouncer processes at this address. Quorate must find and pause every process. " +
				"Set the endpoint's `address` to PgBouncer itself, not to a load balancer")
		}
		if err := in.addSessions(ctx, size, spares); err != nil {
			return err
		}
		confirmations += size
		if len(in.processes) > known {
			isComplete = false
			confirmations = 0
			in.searched = time.Time{}
		} else if !isComplete && confirmations >= loginsToConfirm(known) {
			isComplete = true
			in.searched = time.Now()
		}
	}
	return nil
}

// addSessions opens sessions in parallel, and assigns each to the process that lists it as a client.
func (in *instance) addSessions(ctx context.Context, count, spares int) error {
	sessions, errs := make([]*console, count), make([]error, count)
	var group panics.Group
	for i := range count {
		group.Go(func() { sessions[i], errs[i] = in.connectConsole(ctx, in.address) })
	}
	group.Wait()
	sessions = slices.DeleteFunc(sessions, func(c *console) bool { return c == nil })
	defer func() {
		for _, unassigned := range sessions {
			unassigned.Close()
		}
	}()
	for i := 0; len(sessions) > 0; i++ {
		isNew := i == len(in.processes)
		if isNew {
			in.processes = append(in.processes, &process{console: sessions[0]})
			sessions = sessions[1:]
		}
		p := in.processes[i]
		clients, err := p.run(ctx, "SHOW CLIENTS", func(r row) bool { return r["database"] == "pgbouncer" })
		if err == nil && !slices.ContainsFunc(clients, p.isListed) {
			err = errUnlisted
		}
		if err != nil {
			p.Close()
			return err
		}
		sessions = slices.DeleteFunc(sessions, func(c *console) bool {
			if !slices.ContainsFunc(clients, c.isListed) {
				return false
			}
			if len(p.spares) < spares {
				p.spares = append(p.spares, c)
			} else {
				c.Close()
			}
			return true
		})
	}
	return cmp.Or(errs...)
}

const errUnlisted = drain.PermanentError("cannot tell the PgBouncer processes apart, so they cannot all be paused. " +
	"Quorate identifies a process by finding its own connection in SHOW CLIENTS, which does not list it. " +
	"Upgrade to PgBouncer 1.18 or later, or remove the NAT between the witnesses and the pooler")
