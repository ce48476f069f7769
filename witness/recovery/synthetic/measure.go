package synthetic

import (
	"errors"
	"time"

	"github.com/quorate/quorate/witness/recovery"
)

// Attempt is one try to write. Its times are of one monotonic clock, from any origin.
type Attempt struct {
	Started, Ended time.Duration
	Interval       time.Duration // how long the client meant to wait for the next one
	Result         Result

	// The rest is zero for a client that only connects. A write puts N = Found + 1, and only if the client has seen Found.
	WrittenValue int64
	FoundValue   int64
	Timeline     uint32 // of the server; 0 = no answer came, and Found says nothing
	Position     uint64 // bytes of WAL before the commit
	ForkPosition uint64 // where the server was promoted; 0 if it was not, or was started again since
	XID          uint64
	Sync         bool // the commit waited for a standby
}

// Result is what a client was told.
type Result uint8

const (
	Failed       Result = iota // nothing was written
	InDoubt                    // the answer never came
	Unreplicated               // committed, with the warning that the wait for a standby was given up: no success, but a loss if it goes
	Confirmed                  // committed
)

const (
	steady = 5           // so many confirmations in a row end an outage
	stall  = time.Second // a write that is late by so much is an outage, though it does not fail
)

// Why attempts give no measurement.
var (
	ErrNotSteady    = errors.New("writes are not yet succeeding consistently")
	ErrNoPriorWrite = errors.New("this witness had no successful test write before the primary changed")
)

// Outage is a move as a client saw it.
type Outage struct {
	recovery.Measurement
	LastBefore, FirstAfter Attempt // the confirmed ones at its two ends
	LostSynchronous        int64   // lost transactions that had waited for a standby
	LostUnreplicated       int64   // lost transactions that had come with the warning
	Unnoticed              bool    // no attempt has failed or waited: the recovery time is an ordinary gap

	survived time.Duration // when the last write began that is still there; negative if that is older than the record
}

// Measure finds the outage of a move in attempts that are in the order of time. No write of the new holder was confirmed before
// from, and the move was over at until. It is the gap in which the timeline changed, or else the longest one, together with
// its neighbours if writes came back between them for a moment only.
func Measure(attempts []Attempt, from, until time.Duration) (Outage, error) {
	var good []Attempt
	var broken []bool // an outage lies between good[i-1] and good[i]
	failed := false
	for _, a := range attempts {
		if a.Result != Confirmed {
			failed = true
			continue
		}
		late := len(good) > 0 && a.Ended-good[len(good)-1].Ended > good[len(good)-1].Interval+stall
		good, broken, failed = append(good, a), append(broken, failed || late), false
	}
	n := len(good)
	if n <= steady || good[n-steady].Started < until || anyOf(broken, n-steady+1, n) >= 0 {
		return Outage{}, ErrNotSteady
	}
	if good[0].Ended > from {
		return Outage{}, ErrNoPriorWrite
	}
	end := anchor(good, broken, from, until)
	begin := end
	for i := anyOf(broken, max(begin-steady+1, 1), begin); i >= 0; i = anyOf(broken, max(begin-steady+1, 1), begin) {
		begin = i
	}
	for i := anyOf(broken, end+1, end+steady); i >= 0; i = anyOf(broken, end+1, end+steady) {
		end = i
	}
	o := Outage{LastBefore: good[begin-1], FirstAfter: good[end]}
	o.RecoveryTime, o.Resolution = o.FirstAfter.Ended-o.LastBefore.Ended, max(o.LastBefore.Interval, o.FirstAfter.Interval)
	o.Unnoticed = begin == end && !broken[end] && o.FirstAfter.Ended-o.FirstAfter.Started < FastInterval
	for _, a := range attempts { // if a new connection gets through at once, it might have all the while that the old one hung
		if a.Result == InDoubt && a.Ended <= o.FirstAfter.Started && o.FirstAfter.Ended-a.Ended < 3*FastInterval {
			o.Resolution = max(o.Resolution, (a.Ended - a.Started).Round(FastInterval))
		}
	}
	if o.LastBefore.Timeline != 0 {
		o.countLoss(attempts)
	}
	return o, nil
}

// anyOf returns the first index in [from, to) that is true, or -1.
func anyOf(flags []bool, from, to int) int {
	for i := from; i < min(to, len(flags)); i++ {
		if flags[i] {
			return i
		}
	}
	return -1
}

// anchor returns the index of the write that ends the gap of the move itself.
func anchor(good []Attempt, broken []bool, from, until time.Duration) (best int) {
	gap := func(i int) time.Duration { return good[i].Ended - good[i-1].Ended - good[i-1].Interval }
	for i := 1; i < len(good); i++ {
		switch {
		case good[i].Ended <= from:
		case good[i].Timeline != good[i-1].Timeline:
			return i
		case best == 0:
			best = i
		case good[i-1].Started > until && broken[best]: // what comes after the move is another story
		case broken[i] && !broken[best], broken[i] == broken[best] && gap(i) > gap(best):
			best = i
		}
	}
	return best
}

// countLoss follows the number in the row. Whenever a server has less than was written, the rest is gone.
func (o *Outage) countLoss(attempts []Attempt) {
	loss := &recovery.Loss{Confirmed: o.LastBefore.WrittenValue, Survived: o.LastBefore.WrittenValue}
	o.Loss, o.survived = loss, o.LastBefore.Started
	var written []Attempt // that may be in the row, by rising N
	var newest Attempt    // of those that are lost
	for _, a := range attempts {
		if a.Ended > o.FirstAfter.Ended {
			break
		}
		keep := len(written)
		for a.Timeline != 0 && keep > 0 && written[keep-1].WrittenValue > a.FoundValue {
			keep--
		}
		if gone := written[keep:]; len(gone) > 0 && a.Ended > o.LastBefore.Ended {
			if last, told := o.lose(gone); told {
				newest, loss.Confirmed, loss.Survived = last, last.WrittenValue, a.FoundValue
				loss.Time = last.Ended - written[max(keep-1, 0)].Ended
				if o.survived = written[max(keep-1, 0)].Started; keep == 0 { // older than the record
					o.survived = -1
					loss.Transactions += gone[0].WrittenValue - a.FoundValue - 1
				}
			}
		}
		if written = written[:keep]; a.Result != Failed {
			written = append(written, a)
		}
		if newest.WrittenValue != 0 && a.XID != 0 && a.Timeline != newest.Timeline {
			if a.ForkPosition != 0 && newest.Position > a.ForkPosition {
				loss.Bytes = newest.Position - a.ForkPosition
			}
			if newest.XID >= a.XID { // the new primary gives the same ids out again
				loss.XIDs = newest.XID - a.XID + 1
			}
			newest = Attempt{}
		}
	}
}

// bound notes what others may have lost in a failover: the old primary may have served them until off, though not this client.
func (o *Outage) bound(off time.Duration) {
	if o.Loss == nil || o.FirstAfter.Timeline == o.LastBefore.Timeline || o.LastBefore.Sync && o.LostSynchronous+o.LostUnreplicated == 0 {
		return
	}
	if o.Loss.IsLowerBound = true; o.survived >= 0 {
		o.Loss.UpperBound = max(off, o.LastBefore.Ended) - o.survived
	}
}

// lose counts writes that are gone, and returns the last of them that the client was told of.
func (o *Outage) lose(gone []Attempt) (last Attempt, told bool) {
	for _, a := range gone {
		switch {
		case a.Result == InDoubt:
			o.Loss.InDoubt++
			continue
		case a.Result == Unreplicated:
			o.LostUnreplicated++
		case a.Sync:
			o.LostSynchronous++
		}
		o.Loss.Transactions++
		last, told = a, true
	}
	return last, told
}

// ReplicaLag returns the span of writes that a standby lacks at most, if it has the WAL of a timeline up to a position and the
// primary was last seen at now. If it lacks more than the attempts reach back, that is how far they do. ok is false without any.
func ReplicaLag(attempts []Attempt, timeline uint32, position uint64, now time.Duration) (lag time.Duration, ok bool) {
	for i := len(attempts) - 1; i >= 0; i-- {
		a := &attempts[i]
		if a.Result < Unreplicated || a.Timeline > timeline {
			continue
		}
		if lag, ok = max(now-a.Started, 0), true; a.Position <= position {
			break
		}
	}
	return lag, ok
}
