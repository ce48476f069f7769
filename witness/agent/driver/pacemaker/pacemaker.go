// Package pacemaker lets Pacemaker run things only on the node that holds a lease (docs/guides/pacemaker-tickets.md). It has two halves: the
// [Resource] ocf:quorate:lease, after which the others are ordered, and the driver of the agent.
//
// The proof that nothing runs is that Pacemaker has called the resource's stop, which it does after all that is ordered after it
// has stopped. No status is asked for: it could miss a start that is on its way.
package pacemaker

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/agent/driver"
)

// Config is the entry pacemaker of a lease.
type Config struct {
	// Ticket is granted to this node's cluster while the node holds the lease: the witnesses choose where things run. Without
	// it Pacemaker chooses, and the lease is asked for when it starts the resource.
	Ticket string `yaml:"ticket"`
}

var plainName = regexp.MustCompile(`^\w[\w.-]*$`)

type pacemaker struct {
	Config
	marks
	lease string

	// What Pacemaker said last, and when; not used by Stop.
	node string
	cib  *cib
	seen time.Time
}

// New checks the configuration, and touches nothing.
func New(c Config) (driver.Driver, error) {
	if c.Ticket != "" && !plainName.MatchString(c.Ticket) {
		return nil, fmt.Errorf("ticket: %q is not a valid ticket name. Use letters, digits, dots and dashes", c.Ticket)
	}
	return &pacemaker{Config: c}, nil
}

func (p *pacemaker) SetLease(name string) { p.lease, p.marks = name, marksOf(name) }

// Status never fails for a Pacemaker that does not answer: what it has started runs on while it is restarted in maintenance, and
// a holder that cannot stop that would reset its machine.
func (p *pacemaker) Status(ctx context.Context) (driver.Status, error) {
	wish := p.isWanted() // first: a start ends its wish after it has made its mark
	s, runs := driver.Status{Role: driver.RoleReplica}, !p.lacks(active)
	if runs || p.has(held) {
		s.Role = driver.RolePrimary
	}
	s.Idle = p.Ticket == "" && !runs && (!wish || p.has(spent))
	if p.Ticket == "" && runs {
		return s, nil // Pacemaker moves what fails
	}
	limited, cancel := sooner(ctx)
	defer cancel()
	c, err := p.look(limited)
	switch {
	case err != nil && !runs && !wish: // one that starts the resource lives, however slow it is
		s.IneligibleReason = err.Error()
	case err != nil:
	case runs:
		s.IneligibleReason = c.failed(p.node, p.lease)
	default:
		s.IneligibleReason = c.unfit(p.node, p.lease, p.Ticket)
	}
	return s, nil
}

// sooner leaves half of the time that is left.
func sooner(ctx context.Context) (context.Context, context.CancelFunc) {
	if end, ok := ctx.Deadline(); ok {
		return context.WithTimeout(ctx, time.Until(end)/2)
	}
	return context.WithCancel(ctx)
}

// Start has nothing to do: Pacemaker is started by its own unit.
func (p *pacemaker) Start(context.Context) error { return nil }

func (p *pacemaker) attribute() string { return "lease-" + p.lease }

func (p *pacemaker) Promote(ctx context.Context, _ driver.Holder) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := p.set(held); err != nil || p.Ticket == "" {
		return err
	}
	if _, err := run(ctx, "attrd_updater", "--name", p.attribute(), "--update", "held"); err != nil {
		return err
	}
	if _, err := run(ctx, "crm_ticket", "--ticket", p.Ticket, "--grant", "--force"); err != nil {
		return err
	}
	if !until(ctx, func() bool { return p.has(active) }) {
		return fmt.Errorf("the ticket %s is granted, but Pacemaker did not start the lease resource on this node. "+
			"Check `crm_mon -1 --include=all`", p.Ticket)
	}
	return nil
}

// Follow takes back a ticket that a lost node of this cluster has left. Nothing runs by it, but people would believe it.
func (p *pacemaker) Follow(ctx context.Context, _ driver.Holder) (string, error) {
	if p.Ticket == "" {
		return "", nil
	}
	p.seen = time.Time{} // no old answer: the ticket may have been granted since
	c, err := p.look(ctx)
	if err == nil && c.leftOver(p.Ticket, p.attribute()) {
		_, err = run(ctx, "crm_ticket", "--ticket", p.Ticket, "--revoke", "--force")
	}
	return "", err
}

// Demote has the resource's monitor fail, and takes the ticket back. Either has Pacemaker stop everything.
func (p *pacemaker) Demote(ctx context.Context) error {
	ours := p.has(held) || p.has(spent) || p.has(active) // else the ticket may be that of another node of this cluster
	if err := errors.Join(p.clear(held), p.clear(spent)); err != nil {
		return err
	}
	var told error
	if ours && p.Ticket != "" {
		limited, cancel := sooner(ctx)
		defer cancel()
		_, revoked := run(limited, "crm_ticket", "--ticket", p.Ticket, "--revoke", "--force")
		_, deleted := run(limited, "attrd_updater", "--name", p.attribute(), "--delete")
		told = errors.Join(revoked, deleted)
	}
	if !until(ctx, func() bool { return p.lacks(active) }) {
		return errors.Join(errors.New("the Pacemaker resources that depend on the lease did not stop in time. "+
			"A stop operation is slow or has failed, or Pacemaker is in maintenance mode or not running"), told)
	}
	return nil
}

// Stop is more time for the same: only Pacemaker knows how to stop its resources.
func (p *pacemaker) Stop(ctx context.Context) error { return p.Demote(ctx) }

func run(ctx context.Context, argv ...string) ([]byte, error) {
	out, err := exec.CommandContext(ctx, argv[0], argv[1:]...).Output()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%s failed (%w): %s", argv[0], err, strings.Join(strings.Fields(string(failed.Stderr)), " "))
	}
	return out, err
}
