// Package pacemaker lets Pacemaker run resources only on the node that holds a lease (see
// docs/guides/pacemaker-tickets.md). It has two parts: the driver in witness-agent, and the
// [Resource] ocf:quorate:lease, after which the other resources are ordered. They communicate
// through the marker files in markers.go.
//
// The evidence that nothing runs is that Pacemaker has called the lease resource's stop action,
// which it does only after everything that is ordered after that resource has stopped. The driver
// does not use Pacemaker's status for this, because the status could miss a start that is about to
// happen.
package pacemaker

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/witness/agent/driver"
)

// Config is the `pacemaker:` section of a lease in the agent's configuration.
type Config struct {
	// Ticket names a Pacemaker ticket that is granted to this node's cluster while the node holds
	// the lease. The witnesses then choose where the resources run. Without a ticket, Pacemaker
	// chooses, and the agent requests the lease when Pacemaker starts the lease resource.
	Ticket string `yaml:"ticket"`
}

// validName matches the allowed names of tickets and leases.
var validName = regexp.MustCompile(`^\w[\w.-]*$`)

// pacemaker is the driver for one lease.
type pacemaker struct {
	Config
	markerFiles
	lease string

	// lastQuery is the result of the last successful query, or nil. Status runs concurrently with the
	// other methods.
	lastQuery atomic.Pointer[queryResult]
}

// New validates the configuration and returns a driver. It does not contact Pacemaker.
func New(c Config) (driver.Driver, error) {
	if c.Ticket != "" && !validName.MatchString(c.Ticket) {
		return nil, fmt.Errorf("ticket: %q is not a valid ticket name. Use letters, digits, dots and dashes", c.Ticket)
	}
	return &pacemaker{Config: c}, nil
}

// SetLease implements [driver.LeaseAware].
func (p *pacemaker) SetLease(name string) {
	p.lease = name
	p.markerFiles = markerFilesFor(name)
}

// Status derives the role from the marker files: the node is the primary if resources may be
// running (markerActive) or are allowed to start (markerHeld). It queries Pacemaker only to find
// out whether the node is eligible.
//
// Status never returns an error for a Pacemaker that does not respond. Resources keep running while
// Pacemaker is restarted in maintenance mode, and a lease holder that cannot stop them would reset
// its machine.
func (p *pacemaker) Status(ctx context.Context) (driver.Status, error) {
	// The lock is checked first, because a start action releases it after creating markerActive.
	startWaiting := p.isStartWaiting()
	mayBeRunning := !p.lacksMarker(markerActive)
	status := driver.Status{Role: driver.RoleReplica}
	if mayBeRunning || p.hasMarker(markerHeld) {
		status.Role = driver.RolePrimary
	}
	if p.Ticket == "" { // Pacemaker chooses where the resources run.
		if mayBeRunning {
			return status, nil // Pacemaker itself moves a resource that fails.
		}
		// An idle member does not ask for the lease, and releases one that it holds. The lease is
		// needed only for a waiting start action. That action cannot use a lease under which the
		// resource has already been stopped (markerSpent).
		status.Idle = !startWaiting || p.hasMarker(markerSpent)
	}
	limited, cancel := withHalfTimeout(ctx)
	defer cancel()
	c, err := p.queryCIBOrCache(limited)
	var problem error
	switch {
	case err != nil && !mayBeRunning && !startWaiting:
		problem = err
	case err != nil:
	// The error is ignored if resources may be running, or if a start action is waiting. A
	// Pacemaker that starts the resource is alive, however slow it is.
	case mayBeRunning:
		problem = c.checkNoFailedResource(c.localNode, p.lease)
	default:
		problem = c.checkNodeEligible(c.localNode, p.lease, p.Ticket)
	}
	if problem != nil {
		status.IneligibleReason = problem.Error()
	}
	return status, nil
}

// withHalfTimeout returns a context that ends after half of the remaining time of ctx, which leaves
// the other half to the caller.
func withHalfTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if end, ok := ctx.Deadline(); ok {
		return context.WithTimeout(ctx, time.Until(end)/2)
	}
	return context.WithCancel(ctx)
}

// Start does nothing, because Pacemaker is started by its own systemd unit.
func (p *pacemaker) Start(context.Context) error { return nil }

// holderAttribute returns the name of the node attribute that marks the holder of the lease.
func (p *pacemaker) holderAttribute() string { return "lease-" + p.lease }

// Promote allows the lease resource to start on this node. With a ticket, it also sets the holder's
// node attribute, grants the ticket, and waits until Pacemaker has started the lease resource.
func (p *pacemaker) Promote(ctx context.Context, _ driver.Holder) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := p.createMarker(markerHeld); err != nil || p.Ticket == "" {
		return err
	}
	if _, err := runCommand(ctx, "attrd_updater", "--name", p.holderAttribute(), "--update", "held"); err != nil {
		return err
	}
	if _, err := runCommand(ctx, "crm_ticket", "--ticket", p.Ticket, "--grant", "--force"); err != nil {
		return err
	}
	if !pollUntil(ctx, func() bool { return p.hasMarker(markerActive) }) {
		//nolint:staticcheck // The message starts with a proper name.
		return fmt.Errorf("Pacemaker did not start the ocf:quorate:lease resource on this node. The resource should "+
			"have started when the agent granted the Pacemaker ticket %s. To find the cause, run `crm_mon -1 "+
			"--include=all`", p.Ticket)
	}
	return nil
}

// Follow revokes a ticket that a failed node of this cluster has left behind. No resource runs
// because of that ticket alone, but it would mislead operators.
func (p *pacemaker) Follow(ctx context.Context, _ driver.Holder) (string, error) {
	if p.Ticket == "" {
		return "", nil
	}
	// A cached CIB must not be used, because the ticket may have been granted since.
	c, err := p.queryCIB(ctx)
	if err == nil && c.isTicketOrphaned(p.Ticket, p.holderAttribute()) {
		_, err = runCommand(ctx, "crm_ticket", "--ticket", p.Ticket, "--revoke", "--force")
	}
	return "", err
}

// Demote makes the lease resource's monitor action fail, by removing markerHeld, and revokes the
// ticket. Either one makes Pacemaker stop all resources that depend on the lease. Demote returns
// nil only when the lease resource is stopped, which removes markerActive, because another node may
// start the resources afterward.
func (p *pacemaker) Demote(ctx context.Context) error {
	// Without any of these markers, the ticket may belong to another node of this cluster.
	ownsTicket := p.hasMarker(markerHeld) || p.hasMarker(markerSpent) || p.hasMarker(markerActive)
	if err := errors.Join(p.removeMarker(markerHeld), p.removeMarker(markerSpent)); err != nil {
		return err
	}
	var commandErr error
	if ownsTicket && p.Ticket != "" {
		limited, cancel := withHalfTimeout(ctx)
		defer cancel()
		_, revokeErr := runCommand(limited, "crm_ticket", "--ticket", p.Ticket, "--revoke", "--force")
		_, deleteErr := runCommand(limited, "attrd_updater", "--name", p.holderAttribute(), "--delete")
		commandErr = errors.Join(revokeErr, deleteErr)
	}
	if !pollUntil(ctx, func() bool { return p.lacksMarker(markerActive) }) {
		return errors.Join(errors.New("the Pacemaker resources that depend on the lease did not stop in time. "+
			"Check for slow or failed stop operations. "+
			"Also check that Pacemaker is running and is not in maintenance mode"), commandErr)
	}
	return nil
}

// Stop repeats Demote, which gives Pacemaker more time. Only Pacemaker knows how to stop its
// resources.
func (p *pacemaker) Stop(ctx context.Context) error { return p.Demote(ctx) }

// runCommand runs a program and returns its standard output. If the program fails, the error
// includes its standard error on one line.
func runCommand(ctx context.Context, argv ...string) ([]byte, error) {
	out, err := exec.CommandContext(ctx, argv[0], argv[1:]...).Output()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%s failed (%w): %s", argv[0], err, strings.Join(strings.Fields(string(failed.Stderr)), " "))
	}
	return out, err
}
