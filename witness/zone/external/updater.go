// Package external writes records into zones that others serve, such as a DNS provider.
//
// What a record shall be is decided elsewhere and stands in the log as a plan; how a provider is spoken
// to is in dnsfailover/provider. Start at [Updater.Reconcile], a row of the leader's loop.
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

// Updater carries out the plans for external records, on the leader. Beside the addresses it
// writes the log index of the plan, and each change is bound to the index that it found: a
// leader that was paused cannot overwrite what a newer one has written.
type Updater struct {
	Node            witness.Node
	DecryptSettings func(place string, settings map[string]string) (map[string]string, error)
	Dial            provider.Dial
	Log             *slog.Logger

	work  panics.Jobs
	mu    sync.Mutex
	busy  map[string]bool      // providers that are written to; one that is slow holds up no other
	again map[string]time.Time // names, and places of providers, after a failure
	look  map[string]time.Time // names that are written, at providers without conditions
	told  map[string]time.Time // names whose reason for a failure may stand in the log again
}

// attempt is how the writing of one name went.
type attempt struct {
	name, provider string
	pause, rest    time.Duration // of the name, of the provider
	look           time.Duration // until it is looked at again
	told           bool
}

const (
	writeTime    = 20 * time.Second // for one name
	failurePause = 5 * time.Second  // after a failure
	// tellEvery is how often another reason is recorded: some have port numbers in them, and
	// would be another one each time.
	tellEvery = 5 * time.Minute
)

// Reconcile begins to write at each provider that is idle and has a name to be told of. It does not wait for them.
func (u *Updater) Reconcile(ctx context.Context, _ witness.View, _ func(entry.Command)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.busy == nil {
		u.busy, u.again, u.look, u.told = map[string]bool{}, map[string]time.Time{}, map[string]time.Time{}, map[string]time.Time{}
	}
	u.start(ctx)
}

// Wait returns when all writing has ended. The context of Look has to end first.
func (u *Updater) Wait() { u.work.Wait() }

// start needs the lock, and takes the state under it: an older one might not know of the attempt that has just ended.
func (u *Updater) start(ctx context.Context) {
	s, now := u.Node.State(), time.Now()
	for place, item := range u.next(s, now) {
		u.busy[place] = true
		at, tell := s.Config.Provider(item.Spec.Provider), item.Reason == "" || now.After(u.told[item.Name])
		u.work.Loop(ctx, func() { u.ended(ctx, u.try(ctx, item, at, tell)) })
	}
}

// ended notes an attempt, and goes on with the provider's next name at once.
func (u *Updater) ended(ctx context.Context, a attempt) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.busy, a.provider)
	now := time.Now()
	u.again[a.name], u.again[a.provider], u.look[a.name] = now.Add(a.pause), now.Add(a.rest), now.Add(a.look)
	if a.told {
		u.told[a.name] = now.Add(tellEvery)
	}
	if ctx.Err() == nil && u.Node.IsLeader() {
		u.start(ctx)
	}
}

// next returns the name that each idle provider is to be told of: one that has to be written before
// one that is only looked at again, then the one that has waited longest.
func (u *Updater) next(s *witness.State, now time.Time) map[string]*zone.ExternalRecord {
	out, old := map[string]*zone.ExternalRecord{}, outdated(s)
	for name, item := range s.ExternalRecords() {
		at := s.Config.Provider(item.Spec.Provider)
		place := at.SecretScope()
		if item.Index == 0 || old[name] || u.busy[place] || now.Before(u.again[name]) || now.Before(u.again[place]) {
			continue
		}
		if item.Written && (provider.RecheckDelay(at.Driver) == 0 || now.Before(u.look[name])) {
			continue
		}
		if best := out[place]; best == nil || best.Written && !item.Written || best.Written == item.Written && u.again[name].Before(u.again[best.Name]) {
			out[place] = item
		}
	}
	return out
}

// outdated returns the names whose plan the state has left behind. The next one is on its way into the log.
func outdated(s *witness.State) map[string]bool {
	names := map[string]bool{}
	for _, plan := range s.DueExternalUpdates() {
		names[plan.Name] = true
	}
	return names
}

// try writes a name and reports how that went.
func (u *Updater) try(ctx context.Context, item *zone.ExternalRecord, at *zone.Provider, tell bool) attempt {
	ctx, cancel := context.WithTimeout(ctx, writeTime)
	defer cancel()
	out := attempt{name: item.Name, provider: at.SecretScope(), look: provider.RecheckDelay(at.Driver)}
	err := u.Node.VerifyLeader(ctx)
	if err == nil {
		var changed bool
		changed, err = u.write(ctx, item, at)
		if item.Written && changed {
			u.Log.Warn("an external DNS record had unexpected values at the provider and was written again", "name", item.Name, "provider", at.Name)
		}
		if errors.Is(err, errReplaced) {
			return out
		}
		done := zone.ExternalUpdateResult{Name: item.Name, Index: item.Index, OK: err == nil, By: u.Node.Name()}
		if err != nil {
			done.Reason, out.pause = err.Error(), failurePause
		}
		if busy, ok := errors.AsType[*provider.BusyError](err); ok {
			out.rest = busy.RetryAfter
		}
		if !item.Written && (err == nil || tell && done.Reason != item.Reason) {
			out.told = err != nil
			_, err = u.Node.ProposeLocal(ctx, done)
		}
	}
	if err != nil && entry.ErrorCode(err) != entry.CodeConflict {
		out.pause = failurePause
		u.Log.Warn("cannot update an external DNS record", "name", item.Name, "err", err)
	}
	return out
}

// write replaces the addresses of a name and reads them back.
func (u *Updater) write(ctx context.Context, item *zone.ExternalRecord, at *zone.Provider) (changed bool, err error) {
	settings, err := u.DecryptSettings(at.SecretScope(), at.Settings)
	if err != nil {
		return false, fmt.Errorf("cannot use the settings of DNS provider %s: %w", at.Name, err)
	}
	p, err := provider.Open(at.Driver, settings, u.Dial)
	if err != nil {
		return false, fmt.Errorf("cannot use the settings of DNS provider %s: %w", at.Name, err)
	}
	plain := func(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }
	target := provider.Target{
		Provider: p, Zone: plain(item.Spec.Zone), Record: plain(item.Spec.Record),
		TTL:          time.Duration(item.Spec.TTL) * time.Second,
		VerifyLeader: func(ctx context.Context) error { return u.mayWrite(ctx, item) },
	}
	return target.Write(ctx, item.Index, item.Values)
}

var errReplaced = errors.New("the update was superseded by a newer update of the record")

// mayWrite proves that this witness leads, and that a plan still holds: an address in it may be that of
// a host which has been powered off since.
func (u *Updater) mayWrite(ctx context.Context, item *zone.ExternalRecord) error {
	if err := u.Node.VerifyLeader(ctx); err != nil {
		return err
	}
	s := u.Node.State()
	for name, now := range s.ExternalRecords() {
		if name == item.Name && now.Index == item.Index && !outdated(s)[name] {
			return nil
		}
	}
	return errReplaced
}
