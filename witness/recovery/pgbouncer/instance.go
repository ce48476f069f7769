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
	// missProbability is the accepted chance that discoverProcesses overlooks a process.
	missProbability = 1e-4
	// discoveryValidity is how long a step relies on the result of discoverProcesses.
	discoveryValidity = time.Minute
	// maxBatch limits the number of logins that run in parallel.
	maxBatch = 16
	// maxBatchPerProcess limits the parallel logins for each known process. A process verifies
	// passwords in its only thread, so logins delay each other and the application's queries.
	maxBatchPerProcess = 5
	// maxLogins limits the number of logins in one discovery.
	maxLogins = 2000
)

// instance is the PgBouncer at one address. Several processes may share the address, through
// so_reuseport or socket activation. The kernel then assigns each new connection to one of them at
// random, and every process has its own pools and its own pause.
//
// The instance keeps a session on each process. That also guarantees that a pause can be ended:
// with auth_query, a new login may need the very database that is paused.
type instance struct {
	*account
	address string

	// lock is a mutex that guards the fields below. It is a channel so that waiting can be
	// canceled.
	lock         chan struct{}
	processes    []*process
	discoveredAt time.Time // discoveredAt is when the list of processes was last known to be complete.
}

// process is one PgBouncer process.
type process struct {
	*console
	spares []*console // spares are additional sessions for commands that block.
}

// withLock calls f while no other goroutine uses the instance. Before the call, it tests the
// session on each process and forgets the processes whose session has ended. After the call, it
// closes the spare sessions.
func (in *instance) withLock(ctx context.Context, f func() error) error {
	select {
	case in.lock <- struct{}{}:
		defer func() { <-in.lock }()
	case <-ctx.Done():
		return ctx.Err()
	}
	_ = in.forEachProcess(func(p *process) error { return p.execCommand(ctx, "SHOW VERSION") })
	in.processes = slices.DeleteFunc(in.processes, func(p *process) bool {
		if p.IsClosed() {
			in.discoveredAt = time.Time{}
		}
		return p.IsClosed()
	})
	defer in.closeSpares()
	return f()
}

// forEachProcess calls f for all known processes in parallel, and returns the first error.
func (in *instance) forEachProcess(f func(*process) error) error {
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

// close ends the sessions on all processes, and forgets the processes.
func (in *instance) close() {
	in.lock <- struct{}{}
	defer func() { <-in.lock }()
	for _, p := range in.processes {
		p.Close()
	}
	in.processes = nil
	in.discoveredAt = time.Time{}
}

// loginsToConfirm returns how many consecutive logins must find no new process before n known
// processes are assumed to be all. If there were one more process, each login would miss it with
// the probability n/(n+1).
func loginsToConfirm(n int) int {
	return int(math.Ceil(math.Log(missProbability) / math.Log(float64(n)/float64(n+1))))
}

// discoverProcesses logs in repeatedly until it has a session on every process, and the given
// number of spare sessions on each. It relies on an earlier discovery if that is younger than
// maxAge. A process that is overlooked would not be paused.
func (in *instance) discoverProcesses(ctx context.Context, maxAge time.Duration, spares int) error {
	lacksSpares := func(p *process) bool { return len(p.spares) < spares }
	isComplete := !in.discoveredAt.IsZero() && time.Since(in.discoveredAt) < maxAge
	confirmations := 0
	for logins := 0; !isComplete || slices.ContainsFunc(in.processes, lacksSpares); {
		known := len(in.processes)
		limit := min(known*maxBatchPerProcess, maxBatch)
		size := 1 // The first login shows whether the account is valid.
		if isComplete {
			size = min(known*known*spares, limit)
		} else if known > 0 {
			size = min(loginsToConfirm(known)-confirmations, limit)
		}
		logins += size
		if logins > maxLogins {
			return drain.PermanentError("Quorate cannot find all processes behind this address, so it might not " +
				"pause them all. Set the endpoint's `address` to PgBouncer itself, not to a load balancer")
		}
		if err := in.addSessions(ctx, size, spares); err != nil {
			return err
		}
		confirmations += size
		if len(in.processes) > known {
			isComplete = false
			confirmations = 0
			in.discoveredAt = time.Time{}
		} else if !isComplete && confirmations >= loginsToConfirm(known) {
			isComplete = true
			in.discoveredAt = time.Now()
		}
	}
	return nil
}

// addSessions opens count console sessions in parallel, and assigns each to the process that lists
// it in SHOW CLIENTS. A session that no known process lists has reached a new process, which is
// added. Each process keeps up to spares additional sessions, and the rest are closed.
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
		clients, err := p.queryRows(ctx, "SHOW CLIENTS", func(r row) bool { return r["database"] == "pgbouncer" })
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

const errUnlisted = drain.PermanentError("cannot pause all PgBouncer processes. Quorate cannot tell them apart. Use " +
	"PgBouncer 1.18 or later, with no NAT between the witnesses and PgBouncer")
