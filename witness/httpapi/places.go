package httpapi

import (
	"context"
	"slices"
	"sync"
	"time"

	"quorate/witness"
)

// places are those for connections that stay open.
type places struct {
	mu    sync.Mutex
	taken int
	of    map[string]int // by principal
}

// slot takes one of the places. Nobody has most of them: a reader who opens one
// event stream after the other would keep others out. Those who give orders wait for them in places of their own.
func (a *API) slot(ctx context.Context) (release func(), err error) {
	p, name := &a.places, callerOf(ctx).who.Name
	known, shared := name != "" && name != witness.AnonymousName, 1
	if a.awaitsOrder(callerOf(ctx)) {
		name, known, shared = name+" about orders", true, 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.taken+shared > maxStreams:
		return nil, errorf(witness.CodeExhausted, "%d requests and event streams are waiting on this witness already; ask another one, or ask without wait", maxStreams)
	case known && p.of[name] >= maxOwn:
		return nil, errorf(witness.CodeExhausted, "%d requests and event streams of %s are waiting on this witness already; end some, or ask without wait", maxOwn, name)
	}
	p.taken += shared
	p.of[name]++
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.taken -= shared
		if p.of[name]--; p.of[name] == 0 {
			delete(p.of, name)
		}
	}, nil
}

// place is slot for a request that waits; one that does not needs none.
func (a *API) place(ctx context.Context, wait time.Duration) (release func(), err error) {
	if wait == 0 {
		return func() {}, nil
	}
	return a.slot(ctx)
}

// awaitsOrder says whether a request is about an order, by somebody who gives some: operators, fencers and admins, who are
// those that may test fence devices.
func (a *API) awaitsOrder(c caller) bool {
	return !c.who.Open && slices.Contains(urgent, c.op) && witness.Authorize(a.b.State(), c.who, witness.MayTest, witness.Target{Part: true}).OK
}
