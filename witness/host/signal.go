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

// Signal is the latest report of one witness about one kind of sign of life of a host.
type Signal struct {
	Kind    string     `json:"kind"`
	Witness string     `json:"witness"`
	Down    bool       `json:"down"`
	Since   entry.Time `json:"since"` // Since is the cluster time at which Down last changed.
	Index   uint64     `json:"index"` // Index is the index of the log entry that recorded that change.
	At      entry.Time `json:"at"`    // At is the cluster time at which the witness last repeated the report.
	Term    uint64     `json:"term"`  // Term is the Raft term of the entry that last repeated the report.
	Detail  string     `json:"detail,omitempty"`
	// ObservedAt is when the witness saw the change, on the clock of entry.Log.Elapsed.
	ObservedAt entry.Time `json:"seen,omitempty"`
}

// These constants are the kinds of signal that indicate a failed host when they are down.
const (
	SignalReach   = "reach"   // SignalReach is down if the witness cannot connect to any service of the host.
	SignalSession = "session" // SignalSession is down if the host's own connections to the witness are gone.
	// SignalRenewal is down if the Raft leader finds the primary's lease renewal overdue.
	SignalRenewal = "renewal"
)

// SignalCheck is the kind of Observation with which a witness reports the health check of a DNS
// pool target.
const SignalCheck = "check"

// Observation is a report of a witness that a signal has changed, or that it is still down.
type Observation struct {
	Host    string `json:"host,omitempty"`
	Cluster string `json:"cluster,omitempty"`
	Kind    string `json:"kind"`
	Down    bool   `json:"down"`
	Device  string `json:"device,omitempty"` // Device is set for the signals about a fence device.
	Pool    string `json:"pool,omitempty"`   // Pool and Target are set for SignalCheck.
	Target  string `json:"target,omitempty"`
	Detail  string `json:"detail,omitempty"`
	// ObservedAt is when the change happened, on the clock of entry.Log.Elapsed. Zero means now.
	ObservedAt entry.Time `json:"seen,omitempty"`
	// FromAttempt marks the result of a real power-off, or of a test that an operator requested. A
	// device that failed at a step that routine checks do not exercise stays unready until such an
	// attempt succeeds.
	FromAttempt bool `json:"tried,omitempty"`
	// NoContact is set in a SignalFence about a VM driver if the witness cannot reach the VM's
	// hypervisor while a power-off of the VM is pending.
	NoContact bool `json:"no_contact,omitempty"`
	// FollowsHost is set in a SignalPower if the host stopped responding when the device switched
	// to Off. This shows that the device controls the right host.
	FollowsHost bool `json:"follows,omitempty"`
	// AfterFencedIndex is set in a SignalReach if the host accepted a connection although it
	// counted as off. It is the HostState.FencedIndex that the witness knew before it started to
	// connect. A SignalPoweredOn has the index that the witness knew before it read the device.
	AfterFencedIndex uint64 `json:"after_proof,omitempty"`
	// Location is set for SignalLocation.
	Location Location `json:"location,omitzero"`
}

// Observe is the command with which a witness records its observations in the Raft log.
type Observe struct {
	Witness string        `json:"from"`
	Items   []Observation `json:"items"`
}

// CommandName returns the name of the command in the Raft log.
func (Observe) CommandName() string { return "observe" }

// signalMaxAge is how long a down signal stays valid without being repeated, in cluster time.
const signalMaxAge = 15 * time.Second

// SignalRefreshInterval is how often a witness repeats a signal that is down.
const SignalRefreshInterval = 5 * time.Second

// ObserveHost records a signal that a witness reports for a host. It returns true if the signal
// changed between up and down, or if the first report is down. A repetition only refreshes the
// signal.
func (tx Tx) ObserveHost(witness string, item Observation) (changed bool) {
	old := tx.State.Host(item.Host)
	h := *old
	h.Signals = append([]Signal(nil), old.Signals...)
	i := sort.Search(len(h.Signals), func(i int) bool {
		s := &h.Signals[i]
		return s.Kind > item.Kind || s.Kind == item.Kind && s.Witness >= witness
	})
	sig := Signal{
		Kind:       item.Kind,
		Witness:    witness,
		Down:       item.Down,
		Since:      tx.State.Now,
		Index:      tx.Entry.Index,
		At:         tx.State.Now,
		Term:       tx.Entry.Term,
		Detail:     item.Detail,
		ObservedAt: tx.ObservedAt(item),
	}
	if i < len(h.Signals) && h.Signals[i].Kind == item.Kind && h.Signals[i].Witness == witness {
		previous := h.Signals[i]
		changed = previous.Down != item.Down
		if !changed {
			sig.Since = previous.Since
			sig.Index = previous.Index
			sig.ObservedAt = previous.ObservedAt
		}
		h.Signals[i] = sig
	} else {
		h.Signals = slices.Insert(h.Signals, i, sig)
		changed = item.Down
	}
	if IsOverloadSignal(item.Kind) && !item.Down {
		// An overload signal that is up would be mistaken for a sign of life.
		h.Signals = slices.Delete(h.Signals, i, i+1)
	}
	tx.SetHost(&h)
	return changed
}

// ObservedAt returns when the witness made an observation, which may be earlier than its log entry.
// A missing or future time is replaced by the current time.
func (tx Tx) ObservedAt(item Observation) entry.Time {
	if now := tx.State.Elapsed(); item.ObservedAt <= 0 || item.ObservedAt > now {
		return now
	}
	return item.ObservedAt
}

// SignalMessage returns the event message for a signal that has changed.
func SignalMessage(witness string, item Observation) message.Message {
	if item.Kind == SignalRejected {
		return message.New("host.rejected",
			"witness", witness, "host", item.Host, "down", item.Down, "detail", item.Detail)
	}
	return message.New("host.signal",
		"witness", witness, "signal", item.Kind, "subject", item.Host+item.Cluster, "down", item.Down,
		"detail", item.Detail)
}

// IsEvidence reports whether the signal currently counts as evidence that the host is down. The
// signal must be down and meet three conditions:
//
//   - It was repeated within signalMaxAge.
//   - It was repeated in the current Raft term. Cluster time stands still without a leader, so an
//     older report could look fresh.
//   - It went down at or after since. A host that has not been up since then shows no new failure.
func (sig *Signal) IsEvidence(term uint64, now, since entry.Time) bool {
	isFresh := now.Sub(sig.At) <= signalMaxAge && sig.Term == term
	return sig.Down && isFresh && sig.Since >= since
}

// UnreachableFrom lists the witnesses that lost the ability to connect to the host at or after
// since, and whose reports still count as evidence.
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

// NoResponseDetail starts the detail of a SignalReach if the host did not even refuse the probes.
const NoResponseDetail = "no response"

// IsHostUnresponsive reports whether a majority of the witnesses get no response from the host. Unlike
// [CheckUnreachable], it is false for a running host whose ports are closed. It only selects advice,
// and no decision may depend on it.
func (v View) IsHostUnresponsive(host string) bool {
	count := 0
	for _, sig := range v.State.Host(host).Signals {
		isUnreachable := sig.Kind == SignalReach && sig.IsEvidence(v.State.Term, v.Now, 0)
		if isUnreachable && strings.HasPrefix(sig.Detail, NoResponseDetail) {
			count++
		}
	}
	return count > len(v.Voters)/2
}

// sameFailureWindow is how long after a host became unreachable an unresponsive witness is assumed
// to have failed together with it.
const sameFailureWindow = 5 * time.Second

// awaitedWitnesses returns the witnesses whose reports are needed before the host counts as down.
// These are the live witnesses. A witness that stopped responding together with the host is left
// out at once, because a site failure affects both. If the host has been unreachable for longer,
// its members may be alive and need time to move to another witness.
func (v View) awaitedWitnesses(host string) []string {
	justWentDown := func(sig Signal) bool {
		return sig.Kind == SignalReach && sig.Down && v.Now.Sub(sig.Since) < sameFailureWindow
	}
	if len(v.Unresponsive) == 0 || !slices.ContainsFunc(v.State.Host(host).Signals, justWentDown) {
		return v.Alive
	}
	return slices.DeleteFunc(slices.Clone(v.Alive), func(w string) bool { return slices.Contains(v.Unresponsive, w) })
}

// CheckUnreachable checks whether the witnesses have lost the ability to connect to the host at or
// after since. ok is true if a majority of the voters have. all is true if, in addition, every
// voter that awaitedWitnesses returns is among them. The finding explains ok.
func CheckUnreachable(v View, host string, since entry.Time) (ok, all bool, f health.Finding) {
	down := v.State.UnreachableFrom(v.Now, host, since)
	voters := len(v.Voters)
	ok = voters > 0 && len(down) >= voters/2+1
	all = true
	for _, w := range v.awaitedWitnesses(host) {
		all = all && (slices.Contains(down, w) || !slices.Contains(v.Voters, w))
	}
	return ok, ok && all, health.Finding{
		Rule: "signal.reach", Verdict: health.VerdictOf(ok),
		Inputs: fmt.Sprintf("unreachable_from=%d of=%d witnesses=%s", len(down), voters, strings.Join(down, ",")),
		Text: fmt.Sprintf("%d of %d witnesses cannot reach %s "+
			"(the host counts as down only if a majority cannot reach it)",
			len(down), voters, host),
	}
}

// CheckSessionsLost reports whether the host has lost its own connections to at least one witness,
// and is not connected to any live witness. A report of a connection does not count if the
// reporting witness is gone. Failover rules use this as a second signal, independent of the probes,
// that a host is down.
func CheckSessionsLost(v View, host string) (bool, health.Finding) {
	var down, up int
	awaited := v.awaitedWitnesses(host)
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
		text = fmt.Sprintf("%s is no longer connected to any available witness. It lost its connections to %s",
			host, textutil.FormatCount(down, "witness"))
		if up > 0 {
			text = fmt.Sprintf("%s has lost its connections to %s and is still connected to %s",
				host, textutil.FormatCount(down, "witness"), textutil.FormatCount(up, "witness"))
		}
	}
	return ok, health.Finding{
		Rule: "signal.session", Verdict: health.VerdictOf(ok),
		Inputs: fmt.Sprintf("disconnected_from=%d connected_to=%d", down, up),
		Text:   text,
	}
}

// IsHostDisconnected reports whether a host has lost contact with the witnesses. Such a host has
// no connection to a live witness, and has either lost its connections or is unreachable for a
// majority. This shows the loss of a member before its lease expires. The result is false for a host
// behind a firewall, and for a host behind NAT, whose connections the witnesses do not recognize.
//
// It accepts signals from an earlier Raft term, because the Raft leader may have failed together
// with the host. It must therefore never be a reason to fence a host.
func (v View) IsHostDisconnected(host string) bool {
	var wasConnected, lostSession bool
	unreachableCount := 0
	for _, sig := range v.State.Host(host).Signals {
		isDown := sig.IsEvidence(sig.Term, v.Now, 0)
		switch {
		case sig.Kind == SignalSession && !sig.Down && slices.Contains(v.awaitedWitnesses(host), sig.Witness):
			return false
		case sig.Kind == SignalSession:
			wasConnected = true
			lostSession = lostSession || isDown
		case sig.Kind == SignalReach && isDown:
			unreachableCount++
		}
	}
	return lostSession || wasConnected && unreachableCount > len(v.Voters)/2
}

// WasRecentlyUnreachable reports whether any witness cannot connect to the host, or could not until
// less than signalMaxAge ago. Fast failover does not count on a candidate on such a host, because
// after a network outage a healthy primary may just be the last host to return.
func (s *Inventory) WasRecentlyUnreachable(now entry.Time, host string) bool {
	for _, sig := range s.Host(host).Signals {
		if sig.Kind != SignalReach {
			continue
		}
		justRecovered := !sig.Down && now.Sub(sig.Since) < signalMaxAge
		stillDown := sig.Down && now.Sub(sig.At) <= signalMaxAge
		if justRecovered || stillDown {
			return true
		}
	}
	return false
}

// With these two kinds of signal, a witness reports that it may itself be the reason why a host
// seems to be down. They are stored only while they are down. Their only effect is to block an
// automatic power-off.
const (
	// SignalRejected means that the witness lacked the capacity, quota or time to serve this
	// particular host.
	SignalRejected = "rejected"
	// SignalOverloaded means that the witness ran out of file descriptors or memory, and does not
	// know which clients it failed to serve.
	SignalOverloaded = "overloaded"
)

// RuleHeard is the rule ID in the finding of [CheckNotRejected].
const RuleHeard = "signal.heard"

// IsOverloadSignal reports whether kind is SignalRejected or SignalOverloaded.
func IsOverloadSignal(kind string) bool { return kind == SignalRejected || kind == SignalOverloaded }

// CheckNotRejected reports whether the witnesses would have heard the host if it were alive. It
// enforces the rule that no host is fenced automatically for a missed renewal that the witnesses
// caused.
//
// One witness that rejected the host fails the check, because the host evidently tried to make
// contact. An overloaded witness knows nothing about the host, and clients move on to the next
// witness. Overload therefore fails the check only if no majority of the voters is left to serve
// the host. Unlike evidence of a failure, these signals stay valid after a change of the Raft
// leader.
//
// A witness that is starved of CPU time counts as overloaded, and a starved Raft leader fails the
// check on its own. Starvation is ignored for a host that has stopped responding to probes, so that
// it cannot block the failover of a dead machine.
func CheckNotRejected(v View, host string) (bool, health.Finding) {
	var rejections, overloads []string
	listening := slices.DeleteFunc(slices.Clone(v.Alive), func(w string) bool { return !slices.Contains(v.Voters, w) })
	for _, sig := range v.State.Host(host).Signals {
		switch {
		case v.Now.Sub(sig.At) > signalMaxAge:
		case sig.Kind == SignalRejected:
			rejections = append(rejections,
				fmt.Sprintf("Witness %s did not serve requests from the host (%s). "+
					"That can make a healthy host appear down", sig.Witness, sig.Detail))
		case sig.Kind == SignalOverloaded:
			overloads = append(overloads, fmt.Sprintf("Witness %s was overloaded (%s)", sig.Witness, sig.Detail))
			listening = slices.DeleteFunc(listening, func(w string) bool { return w == sig.Witness })
		}
	}
	switch starved := v.Starvation; {
	case !starved.Any(), v.hasStoppedResponding(host):
	case starved.Leader != "":
		overloads = append(overloads, fmt.Sprintf("The Raft leader %s was short of CPU time", starved.Leader))
		listening = nil
	default:
		for _, witness := range starved.Witnesses {
			overloads = append(overloads, fmt.Sprintf("Witness %s was short of CPU time", witness))
			listening = slices.DeleteFunc(listening, func(w string) bool { return w == witness })
		}
	}
	hasListeningMajority := len(listening) > len(v.Voters)/2
	ok := len(rejections) == 0 && (len(overloads) == 0 || hasListeningMajority)
	finding := health.Finding{
		Rule:    RuleHeard,
		Verdict: health.VerdictOf(ok),
		Inputs:  fmt.Sprintf("rejected_by=%d listening=%d of=%d", len(rejections), len(listening), len(v.Voters)),
	}
	if ok {
		finding.Text = "there is no sign that the witnesses caused the loss of contact with " + host +
			". No witness has recently rejected a request from the host"
	} else {
		reasons := strings.Join(append(rejections, overloads...), ". ")
		finding.Text = fmt.Sprintf("the failure of %s may be a false alarm. %s", host, reasons)
	}
	return ok, finding
}

// hasStoppedResponding reports whether a host once answered the probes of the local witness, and a
// majority of the witnesses can no longer reach it. It is false for a host behind a firewall.
func (v View) hasStoppedResponding(host string) bool {
	hasResponded := v.MeasuredDetection != nil && v.MeasuredDetection(host) > 0
	return hasResponded && len(v.State.UnreachableFrom(v.Now, host, 0)) > len(v.Voters)/2
}
