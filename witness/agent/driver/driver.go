// Package driver says what witness-agent needs of a service. Each folder below is one driver.
package driver

import (
	"context"
	"errors"
	"time"

	"github.com/quorate/quorate/witness/api"
)

// Driver works one service on this machine. Each method may be repeated, and returns when its context ends. Status is called
// beside the others. A driver remembers nothing that it needs: Stop is also called in another process, on a new value.
type Driver interface {
	// Status queries the service. A service that is known to be stopped is not an error. A service
	// that is alive but does not answer returns an error that wraps [ErrRefused] or [ErrBusy]. Any
	// other error means that the service may be hung.
	Status(ctx context.Context) (Status, error)
	// Start runs the service so that it takes no writes.
	Start(ctx context.Context) error
	// Promote makes it take writes, after it has applied all that it received. The context ends with the lease: look at it
	// before the step that opens the service. If it fails before that step, the error wraps [ErrNotPromoted].
	Promote(ctx context.Context, h Holder) error
	// Follow makes it a replica of the holder. lost words exactly what this copy had that the holder has not. If it keeps that,
	// it must not follow, and the error says what a person has to do.
	Follow(ctx context.Context, h Holder) (lost string, err error)
	// Demote ends all writes and the connections of clients. If it fails or is late, Stop follows.
	Demote(ctx context.Context) error
	// Stop returns nil only when the service can surely not write, even if it hung. If it fails, the machine is reset.
	Stop(ctx context.Context) error
}

// Synchronous is a driver whose primary can wait for a replica before it acknowledges a write.
type Synchronous interface {
	Driver
	// SetAlone lets the primary acknowledge by itself, or has it wait again. Promote leaves it alone, as the witnesses assume.
	SetAlone(ctx context.Context, alone bool) error
}

// Reconciler is a driver with chores that belong to no change of role.
type Reconciler interface {
	Driver
	// Reconcile is called about once a second, beside the other methods. Its error is logged, and changes nothing.
	Reconcile(ctx context.Context) error
}

// LeaseAware is a driver that has to know its lease. It is told once, before any other call.
type LeaseAware interface {
	SetLease(name string)
}

// ClusterAware is a driver that has to know the members of its cluster.
type ClusterAware interface {
	// SetCluster is called after the first response of the witnesses, and whenever the value changes.
	// Other methods may be called before it and concurrently with it. It must not block.
	SetCluster(Cluster)
}

// Cluster is the configuration of a lease cluster, as the witnesses last reported it.
type Cluster struct {
	Self  api.Endpoint   // The member on this machine.
	Peers []api.Endpoint // All other members.
	// Maintenance reports that the cluster is in maintenance mode. The driver then repairs nothing.
	Maintenance bool
}

// Errors that a driver wraps to tell the agent what a failure means.
var (
	// ErrRefused means that the service is alive but rejects the agent, for example at its connection
	// limit or after a password change. The agent never stops or replaces a primary for that reason.
	ErrRefused = errors.New("the server refuses the agent's requests")
	// ErrBusy means that the service is working on something else, such as a long script. The agent
	// waits for the lease's busy_timeout before it lets another member take over.
	ErrBusy = errors.New("the server is busy")
	// ErrNotPromoted means that Promote failed before the service could accept a write. The former
	// primary may then be promoted again. A driver that is not sure must not return it.
	ErrNotPromoted = errors.New("the server was not made writable")
)

// Status is the result of one check of a service. Texts quote the service's own error where there
// is one, and name the next step. They should not contain numbers that change with every check,
// because every change is written to the Raft log.
type Status struct {
	Role Role
	// Position is what the service has received, applied or not. It is nil for a service without data.
	Position api.Position
	// Instance changes whenever the service restarts. It is empty if the driver cannot tell.
	Instance string

	// IneligibleReason says why the service cannot serve as the primary: its data has diverged, it cannot commit,
	// or clients cannot reach it. An unfit replica is never promoted. An unfit primary hands over if
	// another member can take over, and keeps running otherwise.
	IneligibleReason string
	// Warnings name questionable settings. They are shown to the operator, and never move the primary
	// or block a failover.
	Warnings []string

	// Source is the address, without port, from which a replica is receiving a complete copy now.
	Source string
	// LinkError says why a replica is not connected to its source, if that is known.
	LinkError string
	// ApplyLag is how long the oldest change that a replica has received has been waiting to be
	// applied. It is 0 if everything is applied.
	ApplyLag time.Duration
	// NoFailover says why an administrator does not want this member to replace another one, as with
	// a delayed replica or a priority of 0. An operator can override it. It does not keep the last
	// primary from being promoted again.
	NoFailover string

	// Sync is set by the primary of a [Synchronous] driver. [InSync] must be verified: only members
	// acknowledge writes, and one of them has every acknowledged write.
	Sync SyncState
	// Unreplicated says why a primary may have writes that its replicas lack although their positions
	// do not show it, as after a reset of its log. No other member is promoted while it is set.
	Unreplicated string
	// HasAllWrites is set by a restarted primary that has on disk every write that it has replicated,
	// although its position is only a lower bound.
	HasAllWrites bool

	// WritesBlocked says why a primary accepts no writes, if a failover is not the remedy, as with a
	// memory limit or a backup lock. It lowers the status of the cluster, and never moves the primary.
	WritesBlocked string
	// Unreachable lists the members to whose address and port a primary has failed to connect several
	// times in a row. A member cannot detect its own host's firewall, which may block clients too.
	Unreachable []string

	// Idle reports that another program chooses where the service runs, and has not chosen this
	// machine. A primary then releases the lease, and a replica does not try to acquire it.
	Idle bool
	// StartsReadOnly is true if the driver knows that the service accepts no writes after a boot.
	// The witnesses power a fenced host on automatically only in that case.
	StartsReadOnly bool
}

// Role is what a service does.
type Role string

// The roles.
const (
	RoleStopped Role = "stopped"
	RoleReplica Role = "replica" // or anything else that is ready and takes no writes
	RolePrimary Role = "primary"
)

// SyncState is how far a primary's replicas have what it acknowledges.
type SyncState string

// The states; "" is a service that is set up to be asynchronous.
const (
	InSync         SyncState = "in-sync"  // it waits for a replica, and one has all that was ever acknowledged
	SyncCatchingUp SyncState = "catching" // it waits for a replica, which may still lack something of before
	SyncStalled    SyncState = "stuck"    // it waits, and no replica answers: time for SetAlone(true)
	SyncAlone      SyncState = "lonely"   // it does not wait, and no replica is near
	SyncRejoined   SyncState = "joined"   // it does not wait, and a replica is near: time for SetAlone(false)
)

// Holder is who holds the lease: this machine for Promote, another one for Follow.
type Holder struct {
	Lease, Member string
	Epoch         uint64
	Token         string       // the signed epoch token; for Promote only
	Address       string       // of its host
	Port          uint16       // 0 if none is declared
	Base          api.Position // what it had when it was granted
}
