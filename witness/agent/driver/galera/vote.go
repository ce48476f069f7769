package galera

import (
	"crypto/rand"
	"fmt"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
)

// observation is the result of one check of the server.
type observation struct {
	state  api.ComponentState
	reason string // reason says why the server cannot serve clients.
	// instance changes when the server restarts, or has run since it was last seen stopped.
	instance  string
	isStopped bool
	history   string
	formedAt  uint64 // formedAt is the sequence number of the last primary component.
	committed uint64
	conflicts api.Conflicts
	provider  values // provider has the provider options of a server that responds.

	unsafe, warnings []string
	startsSafely     bool
}

func unknownBecause(reason string) observation {
	return observation{state: api.ComponentUnknown, reason: reason}
}

// probe is a successful read that waited for the whole primary component.
type probe struct{ began, ended time.Time }

// voter decides when the member claims and returns the deciding vote. It performs no I/O.
type voter struct {
	claim   string
	purpose string // purpose is what claim was made for. A claim is never used for anything else.
	// disabledAt is since when pc.ignore_sb has been seen off. It is zero while the option may be on.
	disabledAt time.Time
}

const purposeContinue = "continue"

// hasVote reports whether the witnesses have granted the current claim.
func (v *voter) hasVote(tiebreak api.Tiebreak) bool {
	return v.claim != "" && tiebreak.Granted == v.claim
}

// nextReport updates the claim and returns the report to the witnesses. tiebreak and lastProbe must
// be from before the observation, and now must be from after it.
func (v *voter) nextReport(now time.Time, seen observation, tiebreak api.Tiebreak, lastProbe probe) api.Component {
	if purpose := v.choosePurpose(seen, tiebreak); purpose != v.purpose {
		v.purpose = purpose
		v.claim = ""
		if purpose != "" {
			v.claim = rand.Text()
		}
	}
	mayIgnoreSplit := seen.provider == nil || isOn(seen.provider[ignoreSplitBrain])
	if mayIgnoreSplit || v.claim != "" {
		v.disabledAt = time.Time{}
	} else if v.disabledAt.IsZero() {
		v.disabledAt = now
	}
	report := api.Component{State: seen.state, Claim: v.claim, Answers: tiebreak.Peer.Claim}
	if len(seen.unsafe) > 0 {
		report.Unsafe = textutil.Truncate(seen.unsafe[0], api.MaxReportText)
	}
	switch {
	case seen.state.IsPrimary():
		report.History = seen.history
		report.Seqno = seen.formedAt
	case seen.state == api.ComponentInactive:
		report.History = seen.history
		report.Seqno = seen.committed
	}
	// The server may have used the vote just before the option was turned off. After a later probe,
	// the observation includes the resulting component.
	if seen.state == api.ComponentPaired && !v.disabledAt.IsZero() && lastProbe.began.After(v.disabledAt) {
		report.Returned = tiebreak.Granted
	}
	return report
}

// choosePurpose returns what the member needs the vote for, or "" if it does not need the vote.
func (v *voter) choosePurpose(seen observation, tiebreak api.Tiebreak) string {
	switch {
	case len(seen.unsafe) > 0:
		return ""
	case seen.state == api.ComponentInactive:
		return fmt.Sprintln("bootstrap", seen.instance, seen.history, seen.committed)
	case seen.state == api.ComponentWaiting, seen.state == api.ComponentAlone:
		return purposeContinue
	case v.purpose != purposeContinue || !v.hasVote(tiebreak):
		return ""
	}
	// The member keeps the vote until the other node has caught up, so that a failure during a state
	// transfer needs no new decision.
	peer := tiebreak.Peer
	hasPeerJoined := peer.State == api.ComponentPaired && peer.Seqno == seen.formedAt && peer.Answers == v.claim
	if seen.state == api.ComponentPaired && hasPeerJoined {
		return ""
	}
	return purposeContinue
}

// wantedOptions returns the provider options that the server must have now. configuredTimeout is
// the evs.suspect_timeout of the option files.
//
// A node that becomes non-primary discards the last write sets that it has received, although the
// other node may have acknowledged them (Galera 26.4). The winner must therefore never leave the
// primary component. It gets pc.ignore_sb before its timeout ends, and that timeout is extended as
// far as possible while the decision is pending.
func (v *voter) wantedOptions(seen observation, tiebreak api.Tiebreak, configuredTimeout string) values {
	wanted := values{ignoreSplitBrain: "false", suspectTimeout: configuredTimeout}
	switch {
	case v.purpose != purposeContinue:
	case v.hasVote(tiebreak):
		wanted[ignoreSplitBrain] = "true"
	case seen.state == api.ComponentWaiting && !tiebreak.PeerHasVote:
		wanted[suspectTimeout] = seen.provider[inactiveTimeout]
	}
	return wanted
}
