// Package pairs is the test environment for services that run as a primary and a replica under a
// lease. It provides two hosts, each with witness-agent and a BMC, three witnesses, a client that
// writes to both hosts and records the results, and a campaign of random faults. The services
// themselves are in the subdirectories, and each implements [Service]. Start reading at
// [RunCampaign], or at [Open] for a single test.
package pairs

import (
	"context"
	"errors"
	"testing"
	"time"
)

// Service is the interface through which the tests use a server. The agent starts and stops the
// server.
type Service interface {
	// SetUp creates an empty database in m.Dir. It is called for member a first, and then for b. It
	// returns the driver's entry in the agent's configuration as one line, such as `script:
	// {command: [/path]}`.
	SetUp(t testing.TB, m *Member) (driver string)
	// Write stores one row, and returns nil if the server acknowledged it. It must use a connection
	// that network faults do not affect: a Unix socket, or m.Host.DialContext. The client makes one
	// call at a time for each member.
	Write(ctx context.Context, m *Member, row int64) error
	// Rows returns all rows of a member, whether or not it is the primary, in any order.
	Rows(ctx context.Context, m *Member) ([]int64, error)
	// PID returns the process ID of the server, so that a fault can kill or pause it. An ID that
	// belongs to no process on the member's host is ignored.
	PID(m *Member) int
}

// DivergingService is a service whose former primary keeps the rows that its successor lacks, until
// an operator rebuilds it.
type DivergingService interface {
	Service
	// NeedsRebuild reports whether why, the reason that a member is not ready, calls for a rebuild.
	NeedsRebuild(why string) bool
	// Rebuild replaces the data of m with that of holder, the primary, as an operator would. No
	// process runs on m's host before the call, and all processes there are killed after it.
	Rebuild(t testing.TB, m, holder *Member)
}

// ErrRefused is wrapped by an error of [Service.Write] if the row was definitely not stored. After
// any other error, the row may have been stored.
var ErrRefused = errors.New("refused")

// Options configures a [Pair].
type Options struct {
	Service Service
	Port    int           // Port is the service's port in the cluster configuration.
	TTL     time.Duration // TTL is the lease TTL. Zero means 4 s.
	// ClusterYAML holds additional keys of the cluster, such as "max_lag: 5, grace_period: 1s".
	ClusterYAML string
	// PowerOn is the cluster's power_on setting. Empty means "manual", so that only [Pair.Heal]
	// powers hosts on.
	PowerOn string
	// WitnessConfig holds additional lines for witnessd.yaml, as in [lab.WitnessOptions].
	WitnessConfig string
	// WriteInterval is the pause between two writes to one member. Zero means 50 ms.
	WriteInterval time.Duration

	// CheckReportedLoss returns an error unless the witnesses have reported a data loss correctly.
	// If it is nil, the service must not lose any acknowledged write.
	CheckReportedLoss func(Loss) error
	// RealClock runs the servers without libfaketime, and therefore without clock jumps. Benchmarks
	// need this.
	RealClock bool
	// SmallDisks puts each member's directory on a file system of its own, which can be filled.
	SmallDisks bool
}

// Loss describes the data that was lost since the previous check, as the client observed it and as
// the witnesses reported it.
type Loss struct {
	Acked         []int64 // Acked lists the rows that were acknowledged and are missing.
	Indeterminate []int64 // Indeterminate lists the missing rows that were neither acknowledged nor refused.
	// Diverged lists the rows that a member had before its rebuild, and that the primary lacked.
	Diverged []int64
	Reported []string // Reported lists the texts of the data-lost events.
}
