package probe

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/entry"
)

// RenewalMethod is the internal call by which one witness asks another for the last renewal from a
// host. [Life.HandleRenewal] serves it.
const RenewalMethod = "probe.renewal"

const (
	// maxRenewalWait bounds the wait for the next renewal. It covers Patroni's default loop_wait and
	// the longest pause of a lease member.
	maxRenewalWait = 12 * time.Second
	renewalPoll    = 200 * time.Millisecond
	renewalAskTime = time.Second
)

// RenewalTracker remembers when this witness last received a renewal from each host: a call of the lease
// API, a keep-alive of Patroni's etcd lease, or a heartbeat of a corosync node. Unlike [Sockets], it
// also hears a host that closes its connection after each call or calls through NAT. The zero value
// is ready.
type RenewalTracker struct {
	mu     sync.Mutex
	byHost map[string]renewal
}

// renewal is when a host last renewed, and by when it renews again if it keeps running.
type renewal struct{ at, due time.Time }

// Record records a renewal by a member on a configured host. The next one is expected within a time.
func (r *RenewalTracker) Record(host string, within time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byHost == nil {
		r.byHost = map[string]renewal{}
	}
	now := time.Now()
	r.byHost[host] = renewal{at: now, due: later(r.byHost[host].due, now.Add(min(within, maxRenewalWait)))}
}

func (r *RenewalTracker) last(host string) renewal {
	if r == nil {
		return renewal{}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.byHost[host]
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// renewalAnswer is a renewal in relative times, because the clocks of witnesses are never compared.
type renewalAnswer struct {
	Known bool          `json:"known"`
	Ago   time.Duration `json:"ago"`
	DueIn time.Duration `json:"due_in"`
}

// HandleRenewal tells another witness about the last renewal from a host.
func (l *LivenessProber) HandleRenewal(_ context.Context, _ string, req []byte) ([]byte, error) {
	var host string
	if err := json.Unmarshal(req, &host); err != nil {
		return nil, &entry.Error{Code: entry.CodeInvalid, Msg: "cannot decode the host name"}
	}
	last := l.Renewals.last(host)
	if last.at.IsZero() {
		return json.Marshal(renewalAnswer{})
	}
	return json.Marshal(renewalAnswer{Known: true, Ago: time.Since(last.at), DueIn: time.Until(last.due)})
}

// AwaitRenewal returns, in words, a renewal from a host that any witness has received later than
// after. It returns "" as soon as no renewal is due any more, which is at once for a host that has
// been silent for a while.
func (l *LivenessProber) AwaitRenewal(ctx context.Context, host string, after time.Time) string {
	var due time.Time
	for ctx.Err() == nil {
		asked := time.Now()
		for witness, last := range l.lastRenewals(ctx, host) {
			if last.at.After(after) {
				return host + " still renews its lease at " + witness
			}
			due = later(due, last.due)
		}
		if asked.After(due) {
			break
		}
		retry.Sleep(ctx, renewalPoll)
	}
	return ""
}

// lastRenewals returns the last renewal from a host at each witness that answers.
func (l *LivenessProber) lastRenewals(ctx context.Context, host string) map[string]renewal {
	ctx, cancel := whileAwake(ctx, renewalAskTime)
	defer cancel()
	view := l.Node.View()
	found := map[string]renewal{l.Node.Name(): l.Renewals.last(host)}
	req, _ := json.Marshal(host) // A string can always be encoded.
	var mu sync.Mutex
	var all panics.Group
	for _, witness := range view.Alive {
		if witness == l.Node.Name() || slices.Contains(view.Unresponsive, witness) {
			continue
		}
		all.Go(func() {
			asked := time.Now() // Counting from here never makes a renewal seem later than it was.
			var answer renewalAnswer
			raw, err := l.Node.Call(ctx, witness, RenewalMethod, req)
			if err != nil || json.Unmarshal(raw, &answer) != nil || !answer.Known {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			found[witness] = renewal{at: asked.Add(-answer.Ago), due: asked.Add(min(answer.DueIn, maxRenewalWait))}
		})
	}
	all.Wait()
	return found
}
