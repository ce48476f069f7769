// Package monitor reads the power supplies and the storage of hosts through their Redfish fence
// devices. It also derives the alert conditions for hardware and for contracts. The readings are
// kept in memory, and are not in the Raft log.
//
// Fencing needs the same BMCs and always has priority. monitor.go decides when a BMC may be read,
// assess.go judges a reading, peers.go shares the readings between the witnesses, and status.go
// reports them.
package monitor

import (
	"context"
	"errors"
	"hash/crc32"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/internal/tick"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
)

const (
	maxParallelReads = 32
	readTimeout      = 5 * time.Minute
	// quietPeriod is how long a BMC is left alone after fencing has needed it, unless the interval
	// is shorter. It covers the pauses between the attempts of a power-off.
	quietPeriod = time.Minute
	// permanentErrorDelay is the least time between two readings after an error such as a rejected
	// login. Frequent rejected logins could lock the account that fencing uses.
	permanentErrorDelay = 30 * time.Minute
	// sharedErrorDelay is how long such an error also delays the other hosts of the same BMC. It
	// gives the checks of the fence devices time to find a password that no longer works.
	sharedErrorDelay = 6 * time.Minute
)

// errInterrupted ends a reading without a result.
var errInterrupted = errors.New("reading the hardware status from the BMC was interrupted")

// Monitor reads and reports the hardware health on one witness. The exported fields must be set
// before first use.
type Monitor struct {
	Node witness.Node
	// Read reads the hardware through the named fence device.
	Read func(ctx context.Context, cfg *witness.Config, device string) (fencing.Hardware, error)
	// MayNeedDevices reports whether fencing uses the devices of a host, or may soon use them.
	MayNeedDevices func(s *witness.State, host string) bool

	mu       sync.Mutex
	config   *witness.Config    // config is the configuration from which targets was built.
	targets  map[string]*target // targets is indexed by host, and is empty if monitoring is off.
	readings map[string]*reading
	// active holds the readings in progress by the address of the BMC, which gets one at a time.
	active     map[string]activeRead
	quietUntil map[string]time.Time // quietUntil is indexed by the address of the BMC.
	exchange

	jobs panics.Jobs
}

// activeRead is a reading in progress.
type activeRead struct {
	target *target
	cancel context.CancelCauseFunc
}

// Run reads the BMCs and exchanges the readings with the other witnesses until ctx is canceled.
func (m *Monitor) Run(ctx context.Context) error {
	defer m.jobs.Wait()
	ticker := tick.NewTicker(time.Second)
	defer ticker.Stop()
	return panics.Restart(ctx, func() error {
		for {
			changed := m.Node.Changed()
			if !m.interruptReadings() {
				changed = nil // Without a reading in progress, a change of the state needs no reaction.
			}
			select {
			case <-ctx.Done():
				return nil
			case <-changed:
			case <-ticker.C:
				m.startDueWork(ctx)
			}
		}
	})
}

// interruptReadings cancels the readings of the BMCs that fencing may need, or that another witness
// must now read. It reports whether any reading is in progress.
func (m *Monitor) interruptReadings() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.active) == 0 {
		return false
	}
	v := m.Node.View()
	for _, read := range m.active {
		if m.yieldToFencing(v.State, read.target) || chooseReader(v, read.target) != m.Node.Name() {
			read.cancel(errInterrupted)
		}
	}
	return true
}

// yieldToFencing starts the quiet period of a target's BMC if fencing may need that BMC for any
// host, and reports whether it did. The caller must hold m.mu.
func (m *Monitor) yieldToFencing(s *witness.State, t *target) bool {
	if !slices.ContainsFunc(t.hostsOnBMC, func(name string) bool { return m.MayNeedDevices(s, name) }) {
		return false
	}
	until := time.Now().Add(min(quietPeriod, s.Config.HardwareHealth.EffectiveInterval()))
	if until.After(m.quietUntil[t.bmc]) {
		m.quietUntil[t.bmc] = until
	}
	return true
}

// startDueWork starts the due readings of this witness, the most overdue first, and the calls to
// the other witnesses.
func (m *Monitor) startDueWork(ctx context.Context) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.applyConfig(m.Node.State().Config)
	if len(m.targets) == 0 {
		return
	}
	v := m.Node.View()
	m.fetchFromPeers(ctx, v.Voters)
	if v.NoQuorumFor > 0 {
		// A witness without a quorum would not learn that another witness is fencing a host.
		for _, read := range m.active {
			read.cancel(errInterrupted)
		}
		return
	}
	var due []*target
	now := time.Now()
	for _, t := range m.targets {
		if !now.Before(m.dueTime(t)) && chooseReader(v, t) == m.Node.Name() {
			due = append(due, t)
		}
	}
	slices.SortFunc(due, func(a, b *target) int { return m.dueTime(a).Compare(m.dueTime(b)) })
	for _, t := range due {
		if len(m.active) == maxParallelReads {
			break
		}
		_, isBeingRead := m.active[t.bmc]
		if !isBeingRead && !m.yieldToFencing(v.State, t) && !now.Before(m.quietUntil[t.bmc]) {
			m.startRead(ctx, t)
		}
	}
}

// dueTime returns the time of the next reading of a target. The readings of all witnesses count.
// The caller must hold m.mu.
func (m *Monitor) dueTime(t *target) time.Time {
	last := m.readings[t.host]
	if last == nil {
		return time.Time{}
	}
	interval := m.config.HardwareHealth.EffectiveInterval()
	if last.IsErrorPermanent {
		interval = max(interval, permanentErrorDelay)
	}
	return last.endedAt.Add(interval)
}

// chooseReader returns the witness that reads a target, or "" if there is none. Only a witness
// whose last check of the fence device has passed qualifies, so that no witness tries a password
// that is known to be wrong. A hash of the BMC's address spreads the BMCs over the witnesses.
func chooseReader(v witness.View, t *target) string {
	var candidates []string
	for _, path := range v.State.Host(t.host).FencePaths {
		if isReadyPath(path, t) && slices.Contains(v.Voters, path.Witness) && slices.Contains(v.Alive, path.Witness) {
			candidates = append(candidates, path.Witness)
		}
	}
	if len(candidates) == 0 {
		return ""
	}
	slices.Sort(candidates)
	return candidates[crc32.ChecksumIEEE([]byte(t.bmc))%uint32(len(candidates))]
}

// isReadyPath reports whether a witness has found the fence device of a target to work.
func isReadyPath(path host.FencePath, t *target) bool { return path.Device == t.device && path.Ready }

// startRead reads a target in the background, and stores the result. The caller must hold m.mu.
func (m *Monitor) startRead(ctx context.Context, t *target) {
	readCtx, cancel := context.WithCancelCause(ctx)
	m.active[t.bmc] = activeRead{target: t, cancel: cancel}
	cfg := m.config
	m.jobs.Go(func() {
		defer cancel(nil)
		var result *reading
		if err := panics.Catch(func() { result = m.readTarget(readCtx, cfg, t) }); err != nil {
			result = &reading{Error: "the BMC reader crashed. Report this as a bug", IsErrorPermanent: true}
		}
		result.Host = t.host
		result.Checksum = t.checksum
		result.Witness = m.Node.Name()
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.active, t.bmc)
		if result.IsErrorPermanent && len(t.hostsOnBMC) > 1 {
			m.quietUntil[t.bmc] = time.Now().Add(sharedErrorDelay)
		}
		// A rejected login is stored even after an interruption, so that it is not repeated.
		if readCtx.Err() == nil || result.IsErrorPermanent {
			m.storeReading(result, time.Now())
		}
	})
}

// readTarget reads and judges the hardware of one host.
func (m *Monitor) readTarget(ctx context.Context, cfg *witness.Config, t *target) *reading {
	ctx, cancel := context.WithTimeoutCause(ctx, readTimeout,
		errors.New("the BMC did not return all data within "+readTimeout.String()))
	defer cancel()
	hardware, err := m.Read(ctx, cfg, t.device)
	if err != nil {
		text := strings.ReplaceAll(err.Error(), fencing.ErrPermanent.Error()+": ", "")
		return &reading{Error: textutil.TruncateDetail(text), IsErrorPermanent: errors.Is(err, fencing.ErrPermanent)}
	}
	return &reading{Model: hardware.Model, Power: assessPower(&hardware), Storage: assessStorage(&hardware)}
}
