// Package external writes records into zones at other DNS providers.
//
// Package zone decides which addresses a record should have, and records that as a planned update
// in the Raft log. Package dnsfailover/provider implements the providers' APIs. Start reading at
// [Updater.Reconcile], which is a job of the leader loop.
package external

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/dnsfailover/provider"
	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/zone"
)

// Updater runs on the Raft leader and writes the planned updates of external records to their
// providers.
//
// It stores the log index of the update alongside the addresses, and makes each write conditional
// on the index that it found there. A leader that was paused therefore cannot overwrite the write
// of a newer leader. Records at providers without conditional writes are checked again later.
type Updater struct {
	Node            witness.Node
	DecryptSettings func(place string, settings map[string]string) (map[string]string, error)
	Dial            provider.Dial
	Log             *slog.Logger

	work panics.Jobs
	mu   sync.Mutex
	// busy marks, by secret scope, the providers with a write in progress. A slow provider does not
	// delay the others.
	busy map[string]bool
	// retryAt is the earliest next attempt after a failure, by record name and by the secret scope
	// of a provider.
	retryAt map[string]time.Time
	// recheckAt is when a written record is checked again, if its provider has no conditional
	// writes.
	recheckAt map[string]time.Time
	// reportAt is the earliest time at which another failure reason of a record may enter the Raft
	// log.
	reportAt map[string]time.Time
}

// attemptResult is the outcome of one attempt to write a record.
type attemptResult struct {
	name            string        // name identifies the record.
	provider        string        // provider is the secret scope of the record's provider.
	recordDelay     time.Duration // recordDelay is the wait before the next attempt for this record.
	providerDelay   time.Duration // providerDelay is the wait before any write to this provider.
	recheckDelay    time.Duration // recheckDelay is the wait before a written record is checked again.
	reportedFailure bool          // reportedFailure is true if a failure was proposed to the Raft log.
}

const (
	writeTimeout = 20 * time.Second // writeTimeout limits the attempt for one record.
	retryDelay   = 5 * time.Second  // retryDelay is the wait after a failure.
	// reportInterval limits how often a new failure reason is recorded. Some reasons contain port
	// numbers, and would differ in every attempt.
	reportInterval = 5 * time.Minute
)

// Reconcile starts a write at each idle provider that has a record to write or to check again. It
// does not wait for the writes.
func (u *Updater) Reconcile(ctx context.Context, _ witness.View, _ func(entry.Command)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.busy == nil {
		u.busy = map[string]bool{}
		u.retryAt = map[string]time.Time{}
		u.recheckAt = map[string]time.Time{}
		u.reportAt = map[string]time.Time{}
	}
	u.startWrites(ctx)
}

// Wait returns when all writes have ended. The context that was passed to Reconcile must end first.
func (u *Updater) Wait() { u.work.Wait() }

// startWrites starts one attempt for each idle provider that has a due record. The caller must hold
// u.mu. The state is read under that lock, because an older state might lack the result of an
// attempt that has just finished.
func (u *Updater) startWrites(ctx context.Context) {
	s, now := u.Node.State(), time.Now()
	for scope, record := range u.selectRecords(s, now) {
		u.busy[scope] = true
		config := s.Config.Provider(record.Spec.Provider)
		mayReport := record.Reason == "" || now.After(u.reportAt[record.Name])
		u.work.Loop(ctx, func() { u.finishAttempt(ctx, u.attemptWrite(ctx, record, config, mayReport)) })
	}
}

// finishAttempt marks the provider as idle and stores the delays from an attempt. If this witness
// is still the leader, it starts the next write immediately.
func (u *Updater) finishAttempt(ctx context.Context, result attemptResult) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.busy, result.provider)
	now := time.Now()
	u.retryAt[result.name] = now.Add(result.recordDelay)
	u.retryAt[result.provider] = now.Add(result.providerDelay)
	u.recheckAt[result.name] = now.Add(result.recheckDelay)
	if result.reportedFailure {
		u.reportAt[result.name] = now.Add(reportInterval)
	}
	if ctx.Err() == nil && u.Node.IsLeader() {
		u.startWrites(ctx)
	}
}

// selectRecords returns the record that each idle provider should write next, by the provider's
// secret scope. It skips records that have no current planned update or must still wait. A record
// that is already written is selected only when it is due to be checked again, which applies to
// providers without conditional writes.
func (u *Updater) selectRecords(s *witness.State, now time.Time) map[string]*zone.ExternalRecord {
	out, isOutdated := map[string]*zone.ExternalRecord{}, outdatedRecords(s)
	for name, record := range s.ExternalRecords() {
		config := s.Config.Provider(record.Spec.Provider)
		scope := config.SecretScope()
		hasCurrentUpdate := record.Index != 0 && !isOutdated[name]
		isBackingOff := now.Before(u.retryAt[name]) || now.Before(u.retryAt[scope])
		if !hasCurrentUpdate || u.busy[scope] || isBackingOff {
			continue
		}
		if record.Written && (provider.RecheckDelay(config.Driver) == 0 || now.Before(u.recheckAt[name])) {
			continue
		}
		if best := out[scope]; best == nil || u.hasPriority(record, best) {
			out[scope] = record
		}
	}
	return out
}

// hasPriority reports whether record should be handled before other. A record that must be written
// comes before one that is only checked again. Otherwise the record that has waited longer wins.
func (u *Updater) hasPriority(record, other *zone.ExternalRecord) bool {
	if record.Written != other.Written {
		return other.Written
	}
	return u.retryAt[record.Name].Before(u.retryAt[other.Name])
}

// outdatedRecords returns the names of the records whose planned update no longer matches the
// state. The leader is about to propose a new update for them.
func outdatedRecords(s *witness.State) map[string]bool {
	names := map[string]bool{}
	for _, plan := range s.DueExternalUpdates() {
		names[plan.Name] = true
	}
	return names
}

// attemptWrite verifies the leadership, writes one record to its provider, and proposes the outcome
// to the Raft log. A failure is proposed only if mayReport is true and its reason is new. Nothing
// is proposed for a superseded update, or for a record that was only checked again.
func (u *Updater) attemptWrite(
	ctx context.Context, record *zone.ExternalRecord, config *zone.Provider, mayReport bool,
) attemptResult {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	result := attemptResult{
		name:         record.Name,
		provider:     config.SecretScope(),
		recheckDelay: provider.RecheckDelay(config.Driver),
	}
	err := u.Node.VerifyLeader(ctx)
	if err == nil {
		var changed bool
		changed, err = u.writeRecord(ctx, record, config)
		if record.Written && changed {
			u.Log.Warn("an external DNS record had unexpected values at the provider, so Quorate has written it again",
				"name", record.Name, "provider", config.Name)
		}
		if errors.Is(err, errSuperseded) {
			return result
		}
		report := zone.ExternalUpdateResult{Name: record.Name, Index: record.Index, OK: err == nil, By: u.Node.Name()}
		if err != nil {
			report.Reason = err.Error()
			result.recordDelay = retryDelay
		}
		if busy, ok := errors.AsType[*provider.BusyError](err); ok {
			result.providerDelay = busy.RetryAfter
		}
		isWorthReporting := err == nil || mayReport && report.Reason != record.Reason
		if !record.Written && isWorthReporting {
			result.reportedFailure = err != nil
			_, err = u.Node.ProposeLocal(ctx, report)
		}
	}
	if err != nil && entry.ErrorCode(err) != entry.CodeConflict {
		result.recordDelay = retryDelay
		u.Log.Warn("cannot update an external DNS record", "name", record.Name, "err", err)
	}
	return result
}

// writeRecord replaces the addresses of a record at its provider and reads them back. It reports
// whether the record had to be changed.
func (u *Updater) writeRecord(
	ctx context.Context, record *zone.ExternalRecord, config *zone.Provider,
) (changed bool, err error) {
	settings, err := u.DecryptSettings(config.SecretScope(), config.Settings)
	if err != nil {
		return false, fmt.Errorf("cannot use the settings of DNS provider %s: %w", config.Name, err)
	}
	p, err := provider.Open(config.Driver, settings, u.Dial)
	if err != nil {
		return false, fmt.Errorf("cannot use the settings of DNS provider %s: %w", config.Name, err)
	}
	normalize := func(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }
	target := provider.Target{
		Provider: p, Zone: normalize(record.Spec.Zone), Record: normalize(record.Spec.Record),
		TTL:          time.Duration(record.Spec.TTL) * time.Second,
		VerifyLeader: func(ctx context.Context) error { return u.checkMayWrite(ctx, record) },
	}
	return target.Write(ctx, record.Index, record.Values)
}

var errSuperseded = errors.New("the update was superseded by a newer update of the record")

// checkMayWrite returns an error unless this witness is still the Raft leader and the planned
// update of the record is still current. An outdated update could publish the address of a host
// that has been powered off since.
func (u *Updater) checkMayWrite(ctx context.Context, record *zone.ExternalRecord) error {
	if err := u.Node.VerifyLeader(ctx); err != nil {
		return err
	}
	s := u.Node.State()
	for name, current := range s.ExternalRecords() {
		if name == record.Name && current.Index == record.Index && !outdatedRecords(s)[name] {
			return nil
		}
	}
	return errSuperseded
}
