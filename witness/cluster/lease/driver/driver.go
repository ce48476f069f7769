// Package driver says what witness-agent needs of a service. Each folder below is one driver.
package driver

import (
	"context"

	"quorate/witness/cluster/lease"
)

// Driver works one service on this machine. Each method may be repeated, and returns when its context ends. Status is called
// beside the others. A driver remembers nothing that it needs: Stop is also called in another process, on a new value.
type Driver interface {
	// Status asks the service itself. One that surely does not run is no error, one that does not answer is.
	Status(ctx context.Context) (Status, error)
	// Start runs the service so that it takes no writes.
	Start(ctx context.Context) error
	// Promote makes it take writes, after it has applied all that it received. The context ends with the lease: look at it
	// before the step that opens the service.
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

// Tender is a driver with chores that belong to no change of role.
type Tender interface {
	Driver
	// Tend is called about once a second, beside the other methods. Its error is logged, and changes nothing.
	Tend(ctx context.Context) error
}

// Named is a driver that has to know its lease. It is told once, before any other call.
type Named interface {
	SetLease(name string)
}

// Status is how a service is.
type Status struct {
	Role     Role
	Position lease.Position // received, applied or not; nil for a service without data
	Unfit    string         // why it must not be the primary, though it answers
	Source   string         // of a replica: the address, without port, to which it is connected now as a true copy
	Idle     bool           // somebody else chooses where it runs, and not here now: a holder gives up, and a replica is ready but does not ask
	Sync     Sync           // of the primary of a [Synchronous] driver

	// StartsReadOnly is true if the driver knows that the service accepts no writes after a boot.
	// The witnesses power a fenced host on automatically only in that case.
	StartsReadOnly bool
}

// Role is what a service does.
type Role string

// The roles.
const (
	Stopped Role = "stopped"
	Replica Role = "replica" // or anything else that is ready and takes no writes
	Primary Role = "primary"
)

// Sync is how far a primary's replicas have what it acknowledges.
type Sync string

// The states; "" is a service that is set up to be asynchronous.
const (
	InSync   Sync = "in-sync"  // it waits for a replica, and one has all that was ever acknowledged
	Catching Sync = "catching" // it waits for a replica, which may still lack something of before
	Stuck    Sync = "stuck"    // it waits, and no replica answers: time for SetAlone(true)
	Lonely   Sync = "lonely"   // it does not wait, and no replica is near
	Joined   Sync = "joined"   // it does not wait, and a replica is near: time for SetAlone(false)
)

// Holder is who holds the lease: this machine for Promote, another one for Follow.
type Holder struct {
	Lease, Member string
	Epoch         uint64
	Token         string         // the signed epoch token; for Promote only
	Address       string         // of its host
	Port          uint16         // 0 if none is declared
	Base          lease.Position // what it had when it was granted
}
