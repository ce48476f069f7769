package consensus

import (
	"cmp"
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness/entry"
)

// Renewals that come within renewGap share one message to the leader and one proof of its leadership: with thousands of
// leases these would be most of the cost. One that comes alone does not wait.
const (
	renewGap    = 20 * time.Millisecond
	maxRenewals = 2000
)

type renewer struct {
	mu   sync.Mutex
	next *renewals // that still takes ids
	last time.Time // when the one before was sent
}

// renewals is one message. The rest may be read once done is closed.
type renewals struct {
	ids  []int64
	done chan struct{}
	got  renewed
	err  error
}

type renewed struct {
	TTLs  []int64 `json:"ttls"`
	Index uint64  `json:"index"` // see readIndex
}

// Renew is [Node.KeepAlive] and [Node.Barrier] in one.
func (n *Node) Renew(ctx context.Context, id int64) (int64, error) {
	n.renewer.mu.Lock()
	r := n.renewer.next
	if r == nil || len(r.ids) == maxRenewals {
		r = &renewals{done: make(chan struct{})}
		n.renewer.next = r
		panics.AfterFunc(time.Until(n.renewer.last.Add(renewGap)), func() { n.sendRenewals(r) })
	}
	i := len(r.ids)
	r.ids = append(r.ids, id)
	n.renewer.mu.Unlock()
	select {
	case <-r.done:
	case <-ctx.Done():
		return 0, entry.ErrNoQuorum
	}
	if r.err != nil || i >= len(r.got.TTLs) {
		return 0, cmp.Or(r.err, error(entry.ErrNoQuorum))
	}
	return r.got.TTLs[i], nil
}

func (n *Node) sendRenewals(r *renewals) {
	defer close(r.done)
	n.renewer.mu.Lock()
	if n.renewer.last = time.Now(); n.renewer.next == r {
		n.renewer.next = nil
	}
	n.renewer.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), requestTime) // no caller's: the others wait for it, too
	defer cancel()
	req, _ := json.Marshal(r.ids)
	r.err = n.atLeader(ctx, harmless, methodRenew, req, func(ctx context.Context, l *leadership) (err error) {
		r.got, err = n.renewAll(ctx, l, r.ids)
		return err
	}, func(resp []byte) error { return json.Unmarshal(resp, &r.got) })
	if r.err == nil {
		r.err = n.waitApplied(ctx, r.got.Index)
	}
}

// renewAll is renew for many, with one proof for all about which no entry is needed or under way.
func (n *Node) renewAll(ctx context.Context, l *leadership, ids []int64) (out renewed, err error) {
	if out.Index, err = n.lastCommand(n.rt()); err != nil {
		return out, err
	}
	start, err := n.verify(ctx, l)
	if err != nil {
		return out, err
	}
	out.TTLs = make([]int64, len(ids))
	errs := make([]error, len(ids))
	var slow panics.Group
	for i, id := range ids {
		if now := time.Now(); now.Sub(start) <= n.opts.ElectionTimeout {
			if got := l.lease.Renew(now, n.State(), id); got.CheckpointReset == nil && got.Wait == nil {
				out.TTLs[i] = got.TTL
				continue
			}
		}
		slow.Go(func() { out.TTLs[i], errs[i] = n.renew(ctx, l, id) })
	}
	slow.Wait()
	if l.ctx.Err() != nil {
		return out, errNotLeading
	}
	return out, cmp.Or(errs...)
}

func (n *Node) answerRenew(ctx context.Context, from string, req []byte) ([]byte, error) {
	var ids []int64
	if json.Unmarshal(req, &ids) != nil || len(ids) > maxRenewals {
		return nil, &entry.Error{Code: entry.CodeInvalid, Msg: "another witness forwarded a malformed list of lease IDs"}
	}
	l, err := n.readyLead(ctx)
	if err != nil {
		return nil, errNotTaken
	}
	out, err := n.renewAll(ctx, l, ids)
	if err != nil {
		return nil, err
	}
	n.commits.notify(from, out.Index)
	return json.Marshal(out)
}
