// Package driver defines what witness-agent needs from a service. Each subdirectory implements one
// driver.
package driver

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/quorate/quorate/witness/api"
)

// Driver controls one service on this machine. Each method may be repeated, and returns when its
// context is done. Status is called concurrently with the other methods. A driver must not depend
// on state in memory, because Stop is also called on a new value in the self-fencing process.
type Driver interface {
	// Status queries the service. A service that is known to be stopped is not an error. A service
	// that is alive but does not answer returns an error that wraps [ErrRefused] or [ErrBusy]. Any
	// other error means that the service may be hung.
	Status(ctx context.Context) (Status, error)
	// Start starts the service in a state in which it accepts no writes.
	Start(ctx context.Context) error
	// Promote makes the service accept writes, after it has applied everything that it has
	// received. The context ends with the lease, so Promote must check it before the step that
	// makes the service writable. If Promote fails before that step, the error wraps
	// [ErrNotPromoted].
	Promote(ctx context.Context, h Holder) error
	// Follow makes the service a replica of the lease holder. lost describes exactly which data the
	// service had that the holder lacks. If the driver keeps that data, the service must not
	// follow, and the error explains what an operator has to do.
	Follow(ctx context.Context, h Holder) (lost string, err error)
	// Demote ends all writes and closes the client connections. If it fails or is late, Stop is
	// called.
	Demote(ctx context.Context) error
	// Stop returns nil only when the service certainly cannot write, even if it was hung. If Stop
	// fails, the machine is reset.
	Stop(ctx context.Context) error
}

// Synchronous is a driver whose primary can wait for a replica before it acknowledges a write.
type Synchronous interface {
	Driver
	// SetAlone makes the primary acknowledge writes without a replica if alone is true, and wait
	// for a replica again otherwise. Promote must leave the primary in alone mode, because the
	// witnesses assume that.
	SetAlone(ctx context.Context, alone bool) error
}

// MultiPrimary is a driver for two servers that both accept writes, and of which neither can commit
// alone without the witnesses' deciding vote. The lease then only routes clients, so Promote, Demote
// and Stop do not change the server.
type MultiPrimary interface {
	Driver
	// RunTiebreak claims, uses and returns the vote until ctx is done. It calls report after each
	// change, and runs concurrently with the other methods.
	RunTiebreak(ctx context.Context, log *slog.Logger, report func(api.Component))
	// SetTiebreak passes on a response of the witnesses. It must not block.
	SetTiebreak(tiebreak api.Tiebreak, maintenance bool)
}

// Reconciler is a driver with periodic work that is not part of a role change.
type Reconciler interface {
	Driver
	// Reconcile is called about once a second, concurrently with the other methods. Its error is
	// logged and has no other effect.
	Reconcile(ctx context.Context) error
}

// Runner is a driver that works continuously, and needs the deadline of the lease for that.
type Runner interface {
	// Run is called once, concurrently with the other methods. Its context ends after the agent's
	// last job. writableUntil returns when the demotion must begin, on CLOCK_BOOTTIME, or 0 if this
	// member may not be the primary now.
	Run(ctx context.Context, writableUntil func() time.Duration, log *slog.Logger)
}

// LeaseAware is a driver that needs the name of its lease. SetLease is called once, before any
// other method.
type LeaseAware interface {
	SetLease(name string)
}

// ClusterAware is a driver that has to know the members of its cluster.
type ClusterAware interface {
	// SetCluster is called after the first response of the witnesses, and whenever the value
	// changes. Other methods may be called before it and concurrently with it. It must not block.
	SetCluster(Cluster)
}

// Cluster is the configuration of a lease cluster, as the witnesses last reported it.
type Cluster struct {
	Self  api.Endpoint   // The member on this machine.
	Peers []api.Endpoint // All other members.
	// Maintenance reports that the cluster is in maintenance mode. The driver then repairs nothing.
	Maintenance bool
	// ReportedHistory is the last [Status.CurrentHistory] that the witnesses have recorded for this
	// member as the primary, or "".
	ReportedHistory string
}

// A driver wraps these errors to tell the agent what a failure means.
var (
	// ErrRefused means that the service is alive but rejects the agent, for example at its
	// connection limit or after a password change. The agent never stops or replaces a primary for
	// that reason.
	ErrRefused = errors.New("the server refuses the agent's requests")
	// ErrBusy means that the service is working on something else, such as a long script. The agent
	// waits for the lease's busy_timeout before it lets another member take over.
	ErrBusy = errors.New("the server is busy")
	// ErrNotPromoted means that Promote failed before the service could accept a write. The former
	// primary may then be promoted again. A driver that is not sure must not return it.
	ErrNotPromoted = errors.New("the server was not made writable")
)

// MarkRefused returns an error that has the text of err, and wraps both err and [ErrRefused].
func MarkRefused(err error) error { return refusedError{err} }

type refusedError struct{ error }

func (e refusedError) Unwrap() []error { return []error{ErrRefused, e.error} }

// Status is the result of one check of a service. Texts quote the service's own error where there
// is one, and name the next step. They should not contain numbers that change with every check,
// because every change is written to the Raft log.
type Status struct {
	Role Role
	// Position is what the service has received, applied or not. It is nil for a service without
	// data.
	Position api.Position
	// CurrentHistory is the history in Position that continues all the others: a member that has
	// reached its offset has all data of this one. It is empty if there is no such history.
	CurrentHistory string
	// Instance changes whenever the service restarts. It is empty if the driver cannot tell.
	Instance string

	// IneligibleReason explains why the service cannot serve as the primary: its data has diverged,
	// it cannot commit, or clients cannot reach it. An ineligible replica is never promoted. An
	// ineligible primary hands over if another member can take over, and keeps running otherwise.
	IneligibleReason string
	// Warnings name questionable settings. They are shown to the operator, and never move the
	// primary or block a failover.
	Warnings []string

	// Source is the address, without port, from which a replica is receiving a complete copy now.
	Source string
	// LinkError says why a replica is not connected to its source, if that is known.
	LinkError string
	// ApplyLag is how long the oldest change that a replica has received has been waiting to be
	// applied. It is 0 if everything is applied.
	ApplyLag time.Duration
	// NoFailover says why an administrator does not want this member to replace another one, as
	// with a delayed replica or a priority of 0. An operator can override it. It does not keep the
	// last primary from being promoted again.
	NoFailover string

	// Sync is set by the primary of a [Synchronous] driver. [InSync] must be verified: only members
	// acknowledge writes, and one of them has every acknowledged write.
	Sync SyncState
	// SyncBypassed is set together with [SyncStalled] if the primary may have acknowledged a write
	// without a member since the previous check, for example after a timeout.
	SyncBypassed bool
	// Unreplicated says why a primary may have writes that its replicas lack although their
	// positions do not show it, as after a reset of its log. No other member is promoted while it
	// is set.
	Unreplicated string
	// HasAllWrites is set by a restarted primary that has on disk every write that it has
	// replicated, although its position is only a lower bound.
	HasAllWrites bool

	// WritesBlocked says why a primary accepts no writes, if a failover is not the remedy, as with
	// a memory limit or a backup lock. It lowers the status of the cluster, and never moves the
	// primary.
	WritesBlocked string
	// Unreachable lists the members to whose address and port a primary has failed to connect
	// several times in a row. A member cannot detect its own host's firewall, which may block
	// clients too.
	Unreachable []string

	// Conflicts is set by a [MultiPrimary] driver.
	Conflicts api.Conflicts

	// Idle reports that another program chooses where the service runs, and has not chosen this
	// machine. A primary then releases the lease, and a replica does not try to acquire it.
	Idle bool
	// StartsReadOnly is true if the driver knows that the service accepts no writes after a boot.
	// The witnesses power a fenced host on automatically only in that case.
	StartsReadOnly bool
}

// Role is the current role of a service.
type Role string

// These are the roles of a service.
const (
	RoleStopped Role = "stopped"
	// RoleReplica also covers any other service that is ready and accepts no writes.
	RoleReplica Role = "replica"
	RolePrimary Role = "primary"
)

// SyncState describes whether a primary waits for a replica before it acknowledges a write, and
// whether a replica has the acknowledged writes.
type SyncState string

// These are the states of synchronous replication. An empty state means that the service is
// configured to be asynchronous.
const (
	// InSync means that the primary waits for a replica, and that one replica has every write that
	// was ever acknowledged.
	InSync SyncState = "in-sync"
	// SyncCatchingUp means that the primary waits for a replica, which may still lack earlier
	// writes.
	SyncCatchingUp SyncState = "catching"
	// SyncStalled means that the primary waits but no replica responds, so SetAlone(true) is due.
	SyncStalled SyncState = "stuck"
	// SyncAlone means that the primary does not wait, and that no replica has nearly caught up.
	SyncAlone SyncState = "lonely"
	// SyncRejoined means that the primary does not wait but a replica has nearly caught up, so
	// SetAlone(false) is due.
	SyncRejoined SyncState = "joined"
)

// Holder describes the lease holder, which is this machine for Promote and another one for Follow.
type Holder struct {
	Lease, Member string
	// Epoch increases with every promotion in the cluster.
	Epoch   uint64
	Token   string       // Token is the signed epoch token. It is set only for Promote.
	Address string       // Address is the address of the holder's host.
	Port    uint16       // Port is 0 if none is configured.
	Base    api.Position // Base is the holder's position when it acquired the lease.
}
