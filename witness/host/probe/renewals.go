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

// RenewalMethod is the internal call with which one witness asks another for the last renewal from
// a host. [LivenessProber.HandleRenewal] serves it.
const RenewalMethod = "probe.renewal"

const (
	// maxRenewalWait bounds the wait for the next renewal. It covers Patroni's default loop_wait
	// and the longest pause of a lease member.
	maxRenewalWait      = 12 * time.Second
	renewalPollInterval = 200 * time.Millisecond
	renewalQueryTimeout = time.Second
)

// RenewalTracker remembers when this witness last received a renewal from each host: a call of the
// lease API, a keep-alive of Patroni's etcd lease, or a heartbeat of a corosync node. Unlike
// [SocketTracker], it also detects a host that closes its connection after each call or calls
// through NAT. The zero value is ready to use.
type RenewalTracker struct {
	mu     sync.Mutex
	byHost map[string]renewal
}

// renewal is when a host last renewed, and by when it renews again if it keeps running.
type renewal struct{ at, due time.Time }

// Record records a renewal by a member on a configured host. within is the time in which the next
// renewal is expected, and is capped at maxRenewalWait.
func (r *RenewalTracker) Record(host string, within time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byHost == nil {
		r.byHost = map[string]renewal{}
	}
	now := time.Now()
	due := now.Add(min(within, maxRenewalWait))
	r.byHost[host] = renewal{at: now, due: laterOf(r.byHost[host].due, due)}
}

// lastRenewal returns the last renewal from a host. It returns the zero value if there was none or
// the tracker is nil.
func (r *RenewalTracker) lastRenewal(host string) renewal {
	if r == nil {
		return renewal{}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.byHost[host]
}

func laterOf(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// renewalResponse is a renewal in relative times, because the clocks of witnesses are never
// compared.
type renewalResponse struct {
	Known bool          `json:"known"`
	Ago   time.Duration `json:"ago"`
	DueIn time.Duration `json:"due_in"`
}

// HandleRenewal serves RenewalMethod. It returns the last renewal that this witness received from a
// host.
func (l *LivenessProber) HandleRenewal(_ context.Context, _ string, req []byte) ([]byte, error) {
	var host string
	if err := json.Unmarshal(req, &host); err != nil {
		return nil, &entry.Error{Code: entry.CodeInvalid, Msg: "another witness sent a malformed host name"}
	}
	last := l.Renewals.lastRenewal(host)
	if last.at.IsZero() {
		return json.Marshal(renewalResponse{})
	}
	return json.Marshal(renewalResponse{Known: true, Ago: time.Since(last.at), DueIn: time.Until(last.due)})
}

// AwaitRenewal returns a description of a renewal from the host that any witness has received later
// than after. It polls the witnesses, and returns "" as soon as no renewal is due anymore. That is
// immediately for a host that has been silent for a while.
func (l *LivenessProber) AwaitRenewal(ctx context.Context, host string, after time.Time) string {
	var due time.Time
	for ctx.Err() == nil {
		asked := time.Now()
		for witness, last := range l.lastRenewals(ctx, host) {
			if last.at.After(after) {
				return host + " still renews its lease at witness " + witness
			}
			due = laterOf(due, last.due)
		}
		if asked.After(due) {
			break
		}
		retry.Sleep(ctx, renewalPollInterval)
	}
	return ""
}

// lastRenewals returns the last renewal from a host at each witness that answers.
func (l *LivenessProber) lastRenewals(ctx context.Context, host string) map[string]renewal {
	ctx, cancel := withAwakeTimeout(ctx, renewalQueryTimeout)
	defer cancel()
	view := l.Node.View()
	found := map[string]renewal{l.Node.Name(): l.Renewals.lastRenewal(host)}
	req, _ := json.Marshal(host) // A string can always be encoded.
	var mu sync.Mutex
	var all panics.Group
	for _, witness := range view.Alive {
		if witness == l.Node.Name() || slices.Contains(view.Unresponsive, witness) {
			continue
		}
		all.Go(func() {
			asked := time.Now() // Counting from here never makes a renewal seem later than it was.
			var answer renewalResponse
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
