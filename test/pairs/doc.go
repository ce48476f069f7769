// Package pairs is the laboratory for services that run as a pair under a lease: two hosts with witness-agent and a BMC each,
// three witnesses, a client that writes to both hosts and remembers, and a campaign of random faults. It knows no service: those
// are in the folders below it, each a [Service]. Start at [Campaign], or at [Open] for a single case.
package pairs

import (
	"context"
	"errors"
	"testing"
	"time"
)

// Service is what the laboratory has to know of a server. The agent starts and stops it.
type Service interface {
	// SetUp makes an empty copy in m.Dir, for a first, then b. It returns the driver's entry of the agent's configuration in
	// one line, such as `script: {command: [/path]}`.
	SetUp(t testing.TB, m *Member) (driver string)
	// Write stores one row, and returns nil if that was acknowledged. It goes a way that no cut closes: a Unix socket, or
	// m.Host.DialContext. There is one call at a time for each member.
	Write(ctx context.Context, m *Member, row int64) error
	// Rows returns all that a copy has, primary or not, in any order.
	Rows(ctx context.Context, m *Member) ([]int64, error)
	// PID is that of the server, to be killed or stopped. One that is not in the host counts as none.
	PID(m *Member) int
}

// DivergingService is a service whose former primary keeps what its successor lacks, until a person rebuilds it.
type DivergingService interface {
	Service
	// NeedsRebuild says whether this reason for a member not to be ready asks for a rebuild.
	NeedsRebuild(why string) bool
	// Rebuild does what the person would. Nothing runs in m's host before, and whatever runs there afterwards is killed.
	Rebuild(t testing.TB, m, holder *Member)
}

// ErrRefused is wrapped by an error of Write if the row is surely not stored. After any other error it may be.
var ErrRefused = errors.New("refused")

// Options are what a pair is made of.
type Options struct {
	Service       Service
	Port          int           // of the service, as it is declared
	TTL           time.Duration // 4 s if zero
	ClusterYAML   string        // more keys of the cluster, such as "max_lag: 5, grace_period: 1s"
	WriteInterval time.Duration // between two writes at one host; 50 ms if zero

	// CheckReportedLoss says whether a loss was printed rightly. Without it the service promises that no acknowledged write is lost.
	CheckReportedLoss func(Loss) error
	// RealClock leaves libfaketime out, and the jumps of the clock with it: for benchmarks.
	RealClock bool
	// SmallDisks puts each member's directory on a file system of its own, which can be filled.
	SmallDisks bool
}

// Loss is what was lost since the last check, as the client knows it and as the witnesses tell it.
type Loss struct {
	Acked         []int64  // rows that were acknowledged, and are gone
	Indeterminate []int64  // rows that were neither acknowledged nor refused, and are not there
	Diverged      []int64  // rows that a forked copy had before its rebuild, and the holder had not
	Reported      []string // the texts of the events data-lost
}
