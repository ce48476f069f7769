// Package valkey is the driver for Valkey and Redis, 7.0 or later, without their cluster mode. docs/valkey.md says how the
// server has to be set up, and why.
//
// A server that is neither the primary nor follows one is parked: the replica of an address at which nobody can listen. Then it
// takes no writes, and gives no copy of itself to anybody. So one that was restarted empty cannot empty its replica.
package valkey

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"

	"quorate/witness/cluster/lease/driver"
)

// Config is the entry `valkey:` or `redis:` of a lease in the agent's configuration.
type Config struct {
	// Socket is the server's unixsocket, written as in its configuration.
	Socket string `yaml:"socket"`
	// Start is a command that starts the server with `--replicaof 127.0.0.1 0`, and ends.
	Start []string `yaml:"start"`
	// User and the password in PasswordFile are good on all members. Without a user it is `default`; without a file, nobody logs in.
	User         string `yaml:"user"`
	PasswordFile string `yaml:"password_file"`
	// Synchronous has the primary refuse writes without a replica, until the witnesses know that it is alone.
	Synchronous bool `yaml:"synchronous"`
	// Discard lets a former primary follow without saving first what its successor lacks.
	Discard bool `yaml:"discard"`
}

// server is the driver. What it remembers only spares work or adds a check.
type server struct {
	Config
	run     atomic.Pointer[string] // the run_id that was last seen
	owed    atomic.Pointer[point]  // what a replica must have before the primary is in sync
	saving  atomic.Pointer[string] // the file for which a save was begun
	refused atomic.Bool            // it has started as a primary

	// replicaRun is the run_id of a server that Start launched and that came up as a replica.
	// The command line of a server that somebody else started is unknown.
	replicaRun atomic.Pointer[string]
}

type synchronous struct{ *server }

// New returns a driver, which is a [driver.Synchronous] if the configuration says so, or all that is wrong with that.
func New(c Config) (driver.Driver, error) {
	var faults []error
	if !filepath.IsAbs(c.Socket) {
		faults = append(faults, fmt.Errorf("socket: %q is no absolute path: give the server's unixsocket, such as /run/valkey/valkey-server.sock", c.Socket))
	}
	if len(c.Start) == 0 {
		faults = append(faults, errors.New("start: is missing: give the command that starts the server, such as [systemctl, start, valkey-server]"))
	}
	if c.User != "" && c.PasswordFile == "" {
		faults = append(faults, fmt.Errorf("password_file: is missing, so %s cannot log in", c.User))
	}
	switch s := (&server{Config: c}); {
	case len(faults) > 0:
		return nil, errors.Join(faults...)
	case c.Synchronous:
		return synchronous{s}, nil
	default:
		return s, nil
	}
}

// Status asks the server. A primary also notes its position in its data: see [mark].
func (s *server) Status(ctx context.Context) (driver.Status, error) {
	owed := s.owed.Load()
	st, err := s.look(ctx, s.local)
	if err != nil {
		if pid, perr := s.pid(ctx); perr == nil && pid == 0 {
			return driver.Status{Role: driver.Stopped}, nil
		}
		return driver.Status{}, err
	}
	out := driver.Status{Role: driver.Replica, Position: st.position(), Unfit: st.unfit(s.Synchronous), Source: st.source()}
	run := st.info["run_id"]
	if started := s.replicaRun.Load(); started != nil {
		out.StartsReadOnly = *started == run
	}
	if !st.primary() {
		s.run.Store(&run)
		return out, nil
	}
	out.Role = driver.Primary
	if !s.run.CompareAndSwap(nil, &run) && *s.run.Load() != run {
		// Its replica is about to copy it, and the agent may be slower.
		out.Unfit = "it was restarted as a primary, perhaps an empty one: " + startAdvice
		return out, s.Demote(ctx)
	}
	if next, due := st.nextMark(); due {
		if _, err := s.do(ctx, s.local, next.set()); err == nil {
			st.mark = next
		}
	}
	out.Position = st.position()
	if st.journal() && len(st.mark.Position) > 0 {
		out.Position = st.mark.Position // no more than it will know after a restart
	}
	if s.Synchronous {
		if now := st.live(); owed == nil || owed.history != now.history {
			s.owed.CompareAndSwap(owed, &now) // unless SetAlone came between: the offset may be from before it
			owed = &now
		}
		out.Sync = st.sync(owed.offset)
	}
	return out, nil
}

// Promote needs no wait: a server applies what it receives at once.
func (s *server) Promote(ctx context.Context, h driver.Holder) error {
	st, err := s.look(ctx, s.local)
	if err != nil {
		return err
	}
	// Else, an hour after the last replica left, it takes another history and stops counting.
	settings := command{"CONFIG", "SET", "repl-backlog-ttl", 0}
	if s.Synchronous {
		settings = append(settings, "min-replicas-to-write", 0)
	}
	if _, err := s.do(ctx, s.local, settings); err != nil {
		return err
	}
	run := st.info["run_id"]
	s.run.Store(&run)
	replies, err := s.ask(ctx, s.local, command{"REPLICAOF", "NO", "ONE"}, mark{By: h.Member, Position: st.position()}.set())
	if err != nil {
		return err
	}
	return refusal(replies[0]) // a server that is full, or wants a replica, refuses the mark and is the primary all the same
}

// Demote parks a primary. Its replicas stay connected, and get the rest. FAILOVER is of no use: it would promote without a lease.
func (s *server) Demote(ctx context.Context) error {
	st, err := s.look(ctx, s.local)
	if err != nil {
		return err
	}
	commands := []command{{"CONFIG", "SET", "replica-read-only", "yes"}}
	if st.primary() {
		commands = append(commands, park)
	}
	// Clients keep a connection on which they are told READONLY, and so never find the new primary.
	_, err = s.do(ctx, s.local, append(commands, command{"CLIENT", "KILL", "TYPE", "normal"}, command{"CLIENT", "KILL", "TYPE", "pubsub"})...)
	return err
}

var park = command{"REPLICAOF", "127.0.0.1", 0}

// SetAlone sets min-replicas-to-write, by which clients also learn whether they have to WAIT.
func (s synchronous) SetAlone(ctx context.Context, alone bool) error {
	replicas := 1
	if alone {
		replicas = 0
	}
	s.owed.Store(&point{})
	defer s.owed.Store(&point{})
	_, err := s.do(ctx, s.local, command{"CONFIG", "SET", "min-replicas-to-write", replicas})
	return err
}
