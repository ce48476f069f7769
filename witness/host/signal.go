package host

import (
	"fmt"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/message"
)

// Signal is what one witness last reported of one kind of sign of life.
type Signal struct {
	Kind       string     `json:"kind"`
	Witness    string     `json:"witness"`
	Down       bool       `json:"down"`
	Since      entry.Time `json:"since"` // of the edge
	Index      uint64     `json:"index"` // of the entry that recorded the edge
	At         entry.Time `json:"at"`    // last asserted
	Term       uint64     `json:"term"`  // of the entry that last asserted it
	Detail     string     `json:"detail,omitempty"`
	ObservedAt entry.Time `json:"seen,omitempty"` // when its witness saw the edge, as State.Elapsed counts
}

// The kinds of signal.
const (
	SignalReach   = "reach"   // a witness cannot connect to any service of the host
	SignalSession = "session" // the host's own connections to this witness are gone
	SignalRenewal = "renewal" // the leader misses the renewal of the holder's lease
)

// SignalCheck is the kind of observation by which a witness reports what it saw of a target.
const SignalCheck = "check"

// Observation is one edge, or the re-assertion of a "down".
type Observation struct {
	Host       string     `json:"host,omitempty"`
	Cluster    string     `json:"cluster,omitempty"`
	Kind       string     `json:"kind"`
	Down       bool       `json:"down"`
	Device     string     `json:"device,omitempty"` // of SignalFence and SignalPower
	Pool       string     `json:"pool,omitempty"`   // of SignalCheck, with Target
	Target     string     `json:"target,omitempty"`
	Detail     string     `json:"detail,omitempty"`
	ObservedAt entry.Time `json:"seen,omitempty"` // when the edge was, as State.Elapsed counts; 0 = now
	// FromAttempt marks what a power-off found out, or a test that a person asked for. A
	// device that fails at what no check tries stays unready until one of these ends well.
	FromAttempt bool `json:"tried,omitempty"`
	// FollowsHost marks, in a SignalPower, a device whose off came with the silence of the host.
	FollowsHost bool `json:"follows,omitempty"`
	// AfterFencedIndex is set in a SignalReach if the host accepted a connection although it counted as
	// off. It is the HostState.FencedIndex that the witness knew before it started to connect.
	AfterFencedIndex uint64 `json:"after_proof,omitempty"`
}

// Observe reports edges that a witness saw.
type Observe struct {
	Witness string        `json:"from"`
	Items   []Observation `json:"items"`
}

func (Observe) CommandName() string { return "observe" }

// signalFresh is for how long a "down" counts that is not asserted again, in cluster time.
const signalFresh = 15 * time.Second

// SignalRefreshInterval is how often a witness re-asserts a signal that is down.
const SignalRefreshInterval = 5 * time.Second

// ObserveHost takes a sign of life into the state, and says whether it is news and no repetition.
func (tx Tx) ObserveHost(from string, item Observation) (edge bool) {
	old := tx.State.Host(item.Host)
	h := *old
	h.Signals = append([]Signal(nil), old.Signals...)
	i := sort.Search(len(h.Signals), func(i int) bool {
		s := &h.Signals[i]
		return s.Kind > item.Kind || s.Kind == item.Kind && s.Witness >= from
	})
	sig := Signal{Kind: item.Kind, Witness: from, Down: item.Down, Since: tx.State.Now, Index: tx.Entry.Index, At: tx.State.Now, Term: tx.Entry.Term, Detail: item.Detail, ObservedAt: tx.ObservedAt(item)}
	edge = true
	if i < len(h.Signals) && h.Signals[i].Kind == item.Kind && h.Signals[i].Witness == from {
		if h.Signals[i].Down == item.Down {
			sig.Since, sig.Index, sig.ObservedAt, edge = h.Signals[i].Since, h.Signals[i].Index, h.Signals[i].ObservedAt, false
		}
		h.Signals[i] = sig
	} else {
		h.Signals = append(h.Signals, Signal{})
		copy(h.Signals[i+1:], h.Signals[i:])
		h.Signals[i] = sig
		edge = item.Down
	}
	if IsOverloadSignal(item.Kind) && !item.Down {
		h.Signals = slices.Delete(h.Signals, i, i+1) // a signal that is up would pass for a sign of life
	}
	tx.SetHost(&h)
	return edge
}

// ObservedAt returns when an edge was seen, which may be some time before its entry.
func (tx Tx) ObservedAt(item Observation) entry.Time {
	if now := tx.State.Elapsed(); item.ObservedAt <= 0 || item.ObservedAt > now {
		return now
	}
	return item.ObservedAt
}

// SignalMessage words an edge for its event.
func SignalMessage(from string, item Observation) message.Message {
	if item.Kind == SignalRejected {
		return message.New("host.rejected",
			"witness", from, "host", item.Host, "down", item.Down, "detail", item.Detail)
	}
	return message.New("host.signal",
		"witness", from, "signal", item.Kind, "subject", item.Host+item.Cluster, "down", item.Down,
		"detail", item.Detail)
}

// IsEvidence says whether a "down" is evidence now. It must be fresh; asserted
// under the present leader, since cluster time stands still without one; and an
// edge since the given time: what was never up since says nothing new.
func (sig *Signal) IsEvidence(term uint64, now, since entry.Time) bool {
	return sig.Down && now.Sub(sig.At) <= signalFresh && sig.Term == term && sig.Since >= since
}

// UnreachableFrom lists the witnesses that cannot connect to the host.
func (s *Inventory) UnreachableFrom(now entry.Time, host string, since entry.Time) []string {
	var down []string
	signals := s.Host(host).Signals
	for i := range signals {
		if signals[i].Kind == SignalReach && signals[i].IsEvidence(s.Term, now, since) {
			down = append(down, signals[i].Witness)
		}
	}
	return down
}

// sameFailure is how long after a host became unreachable an unresponsive witness is assumed to
// have failed together with it.
const sameFailure = 5 * time.Second

// awaited returns the witnesses whose report on a host is needed before the host counts as gone.
// These are the living witnesses. A witness that stopped answering when the host did is left out at
// once, because a site failure takes both. If the host has been unreachable for longer, its members
// may be alive and need time to move to another witness.
func (v View) awaited(host string) []string {
	justFell := func(sig Signal) bool {
		return sig.Kind == SignalReach && sig.Down && v.Now.Sub(sig.Since) < sameFailure
	}
	if len(v.Unresponsive) == 0 || !slices.ContainsFunc(v.State.Host(host).Signals, justFell) {
		return v.Alive
	}
	return slices.DeleteFunc(slices.Clone(v.Alive), func(w string) bool { return slices.Contains(v.Unresponsive, w) })
}

// CheckUnreachable: do a majority of the witnesses fail to connect to the host, which
// they could before? all says whether no living witness can.
func CheckUnreachable(v View, host string, since entry.Time) (ok, all bool, f health.Finding) {
	down := v.State.UnreachableFrom(v.Now, host, since)
	voters := len(v.Voters)
	ok, all = voters > 0 && len(down) >= voters/2+1, true
	for _, w := range v.awaited(host) {
		all = all && (slices.Contains(down, w) || !slices.Contains(v.Voters, w))
	}
	return ok, ok && all, health.Finding{
		Rule: "signal.reach", Verdict: health.VerdictOf(ok),
		Inputs: fmt.Sprintf("unreachable_from=%d of=%d witnesses=%s", len(down), voters, strings.Join(down, ",")),
		Text: fmt.Sprintf("%d of %d witnesses cannot reach %s (a majority is required to consider it down)",
			len(down), voters, host),
	}
}

// CheckSessionsLost: has the host lost its own connections to all living witnesses?
// The last word of a witness that is gone does not count.
func CheckSessionsLost(v View, host string) (bool, health.Finding) {
	down, up := 0, 0
	awaited := v.awaited(host)
	signals := v.State.Host(host).Signals
	for i := range signals {
		sig := &signals[i]
		switch {
		case sig.Kind != SignalSession:
		case sig.IsEvidence(v.State.Term, v.Now, 0):
			down++
		case !sig.Down && slices.Contains(awaited, sig.Witness):
			up++
		}
	}
	ok := down > 0 && up == 0
	text := "no witness reports that " + host + " has disconnected"
	if down > 0 {
		text = fmt.Sprintf("%s has lost its connections to %s and is %s", host, textutil.FormatCount(down, "witness"),
			textutil.Either(up == 0, "connected to no other witness", "still connected to "+textutil.FormatCount(up, "witness")))
	}
	return ok, health.Finding{
		Rule: "signal.session", Verdict: health.VerdictOf(ok),
		Inputs: fmt.Sprintf("disconnected_from=%d connected_to=%d", down, up),
		Text:   text,
	}
}

// WasRecentlyUnreachable says whether some witness could not connect to the host until a
// moment ago, or still cannot.
func (s *Inventory) WasRecentlyUnreachable(now entry.Time, host string) bool {
	for _, sig := range s.Host(host).Signals {
		if sig.Kind == SignalReach && (!sig.Down && now.Sub(sig.Since) < signalFresh || sig.Down && now.Sub(sig.At) <= signalFresh) {
			return true
		}
	}
	return false
}

// A silence that has another cause proves nothing. These two kinds of signal are what a witness says against itself. They
// stand in the state only while they are down, and all that they do is to hold back a power-off that nobody asked for.
const (
	SignalRejected   = "rejected"   // the witness had no place, budget or time for this very host
	SignalOverloaded = "overloaded" // it is short of descriptors or memory, and does not know who knocked
)

// RuleHeard is the id of [CheckNotRejected].
const RuleHeard = "signal.heard"

// IsOverloadSignal says whether a kind of signal is one of these two.
func IsOverloadSignal(kind string) bool { return kind == SignalRejected || kind == SignalOverloaded }

// CheckNotRejected: would the host have been heard? One witness that turned it away knows that it spoke. One that is deaf knows
// nothing, and clients go on to the next: that counts only if it leaves no majority that listens. Unlike evidence, an
// excuse outlasts a change of leader.
func CheckNotRejected(v View, host string) (bool, health.Finding) {
	var refused, deaf []string
	listening := slices.DeleteFunc(slices.Clone(v.Alive), func(w string) bool { return !slices.Contains(v.Voters, w) })
	for _, sig := range v.State.Host(host).Signals {
		switch {
		case v.Now.Sub(sig.At) > signalFresh:
		case sig.Kind == SignalRejected:
			refused = append(refused, fmt.Sprintf("witness %s rejected the host's requests (%s)", sig.Witness, sig.Detail))
		case sig.Kind == SignalOverloaded:
			deaf = append(deaf, fmt.Sprintf("witness %s was overloaded (%s)", sig.Witness, sig.Detail))
			listening = slices.DeleteFunc(listening, func(w string) bool { return w == sig.Witness })
		}
	}
	f := health.Finding{Rule: RuleHeard, Inputs: fmt.Sprintf("rejected_by=%d listening=%d of=%d", len(refused), len(listening), len(v.Voters))}
	ok := len(refused) == 0 && (len(deaf) == 0 || len(listening) > len(v.Voters)/2)
	f.Verdict = health.VerdictOf(ok)
	f.Text = textutil.Either(ok, "there is no sign that "+host+" only appears to be down because a witness is overloaded",
		fmt.Sprintf("%s may still be healthy and only appear to be down: %s", host, strings.Join(append(refused, deaf...), ", ")))
	return ok, f
}
