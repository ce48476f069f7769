package witness

import (
	"fmt"
	"slices"
	"sort"
)

// observe takes the edges that a witness saw into the state.
func (a *applier) observe(o Observe) {
	for _, item := range o.Items {
		if item.Kind == SignalRenewal {
			a.observeRenewal(o.Witness, item)
			continue
		}
		switch {
		case item.Kind == SignalCheck:
			a.observePool(o.Witness, item)
		case a.s.hostSpec[item.Host] == nil:
		case item.Kind == SignalFence:
			a.observePath(o.Witness, item)
		case item.Kind == SignalPower:
			a.observePower(o.Witness, item)
		default:
			a.observeHost(o.Witness, item)
		}
	}
}

// observeRenewal notes that the leader misses, or got, the holder's renewal.
func (a *applier) observeRenewal(from string, item Observation) {
	c := a.s.Cluster(item.Cluster)
	if c == nil || c.Holder == "" || item.Down == (c.Overdue != nil) {
		return
	}
	c = a.copyOf(item.Cluster)
	c.Overdue = nil
	if item.Down {
		c.Overdue = &Signal{Kind: SignalRenewal, Witness: from, Down: true, Since: a.s.Now, Index: a.e.Index, At: a.s.Now, Term: a.e.Term, Detail: item.Detail, Seen: a.seen(item)}
	} else {
		c.Would = 0
	}
	a.event(Event{Kind: "signal", Cluster: c.Name, Host: c.HolderHost, Epoch: c.Epoch, Text: signalText(from, item)})
	a.put(c, true)
}

func (a *applier) observeHost(from string, item Observation) {
	old := a.s.Host(item.Host)
	h := *old
	h.Signals = append([]Signal(nil), old.Signals...)
	i := sort.Search(len(h.Signals), func(i int) bool {
		s := &h.Signals[i]
		return s.Kind > item.Kind || s.Kind == item.Kind && s.Witness >= from
	})
	sig := Signal{Kind: item.Kind, Witness: from, Down: item.Down, Since: a.s.Now, Index: a.e.Index, At: a.s.Now, Term: a.e.Term, Detail: item.Detail, Seen: a.seen(item)}
	edge := true
	if i < len(h.Signals) && h.Signals[i].Kind == item.Kind && h.Signals[i].Witness == from {
		if h.Signals[i].Down == item.Down {
			sig.Since, sig.Index, sig.Seen, edge = h.Signals[i].Since, h.Signals[i].Index, h.Signals[i].Seen, false
		}
		h.Signals[i] = sig
	} else {
		h.Signals = append(h.Signals, Signal{})
		copy(h.Signals[i+1:], h.Signals[i:])
		h.Signals[i] = sig
		edge = item.Down
	}
	if excuses(item.Kind) && !item.Down {
		h.Signals = slices.Delete(h.Signals, i, i+1) // a signal that is up would pass for a sign of life
	}
	a.s.hosts = a.s.hosts.Set(item.Host, &h)
	ref, ok := a.s.members[item.Host]
	if !ok {
		return
	}
	c := a.copyOf(ref.cluster)
	if edge && item.Kind != SignalDeaf { // that is said of all hosts at once
		if !item.Down && c.Holder == ref.member {
			c.Would = 0
		}
		a.event(Event{Kind: "signal", Cluster: ref.cluster, Host: item.Host, Epoch: c.Epoch, Text: signalText(from, item)})
	}
	a.put(c, edge)
}

// seen returns when an edge was seen, which may be some time before its entry.
func (a *applier) seen(item Observation) Time {
	if now := a.s.Elapsed(); a.s.Level < durationLevel {
		return 0
	} else if item.Seen <= 0 || item.Seen > now {
		return now
	}
	return item.Seen
}

func signalText(from string, item Observation) string {
	if item.Kind == SignalTurnedAway {
		return from + either(item.Down, " turns "+item.Host+" away ("+item.Detail+")", " has stopped turning "+item.Host+" away")
	}
	subject, verb := item.Host+item.Cluster, "up"
	if item.Down {
		verb = "down"
	}
	return fmt.Sprintf("%s: %s of %s is %s (%s)", from, item.Kind, subject, verb, item.Detail)
}
