package synthetic

import (
	"errors"
	"time"

	"github.com/quorate/quorate/witness/recovery"
)

// Attempt is one test write. Its times are on one monotonic clock with an arbitrary origin.
type Attempt struct {
	Started, Ended time.Duration
	Interval       time.Duration // Interval is how long the client intended to wait before the next attempt.
	Result         Result

	// The remaining fields are zero for a client that only connects. A write stores WrittenValue =
	// FoundValue + 1 in a counter, and does so only if the client has read FoundValue.
	WrittenValue int64
	FoundValue   int64
	// Timeline is the server's timeline, which changes with a promotion. It is 0 if no response
	// arrived, and FoundValue is then meaningless.
	Timeline uint32
	Position uint64 // Position is the WAL position before the commit, in bytes.
	// ForkPosition is the WAL position at which the server was promoted. It is 0 if the server was
	// not promoted, or has been restarted since.
	ForkPosition uint64
	// XID is the transaction ID of the write.
	XID  uint64
	Sync bool // Sync means that the commit waited for a standby.
}

// Result is the outcome of an attempt, as the client saw it.
type Result uint8

const (
	Failed  Result = iota // Failed means that nothing was written.
	InDoubt               // InDoubt means that the response never arrived.
	// Unreplicated means that the write was committed with a warning that the server gave up
	// waiting for a standby. It does not count as a success, but it counts as a loss if it
	// disappears.
	Unreplicated
	Confirmed // Confirmed means that the write was committed.
)

const (
	steadyWrites = 5 // steadyWrites is the number of consecutive confirmed writes that end an outage.
	// stallThreshold is the delay from which a write counts as an outage, even if it succeeds.
	stallThreshold = time.Second
)

// [Measure] returns these errors if the attempts allow no measurement.
var (
	ErrNotSteady    = errors.New("the new primary does not reliably accept test writes")
	ErrNoPriorWrite = errors.New("no test write from this witness succeeded before the primary changed")
)

// Outage is a change of the primary as a client saw it.
type Outage struct {
	recovery.Measurement
	// LastBefore and FirstAfter are the confirmed attempts at the two ends of the outage.
	LastBefore, FirstAfter Attempt
	// LostSynchronous counts the lost transactions that had waited for a standby.
	LostSynchronous int64
	// LostUnreplicated counts the lost transactions with the result [Unreplicated].
	LostUnreplicated int64
	// Unnoticed means that no attempt failed or waited, so the recovery time is only the ordinary
	// gap between two attempts.
	Unnoticed bool

	// lastSurvivorStart is when the last surviving write began. It is negative if that write is
	// older than the recorded attempts.
	lastSurvivorStart time.Duration
}

// Measure finds the outage of a primary change in attempts, which must be in chronological order.
// The new primary confirmed no write before from, and the change was complete at until.
//
// The outage is the gap between confirmed writes in which the timeline changed, or else the longest
// gap. It includes neighboring gaps if writes succeeded only briefly between them. Measure returns
// [ErrNotSteady] until enough consecutive writes have succeeded after the change, and
// [ErrNoPriorWrite] if none had succeeded before it.
func Measure(attempts []Attempt, from, until time.Duration) (Outage, error) {
	confirmed, outageBefore := confirmedAttempts(attempts)
	n := len(confirmed)
	if n <= steadyWrites || confirmed[n-steadyWrites].Started < until {
		return Outage{}, ErrNotSteady
	}
	if firstTrueIndex(outageBefore, n-steadyWrites+1, n) >= 0 {
		return Outage{}, ErrNotSteady
	}
	if confirmed[0].Ended > from {
		return Outage{}, ErrNoPriorWrite
	}
	begin, end := mergeNearbyOutages(outageBefore, findChangeGap(confirmed, outageBefore, from, until))
	outage := Outage{LastBefore: confirmed[begin-1], FirstAfter: confirmed[end]}
	outage.RecoveryTime = outage.FirstAfter.Ended - outage.LastBefore.Ended
	outage.Resolution = max(outage.LastBefore.Interval, outage.FirstAfter.Interval)
	wasPrompt := outage.FirstAfter.Ended-outage.FirstAfter.Started < FastInterval
	outage.Unnoticed = begin == end && !outageBefore[end] && wasPrompt
	// If a new connection succeeds right after an attempt that hung, the service may have been back
	// at any time during that attempt. The measurement is then only as precise as its duration.
	for _, a := range attempts {
		endedJustBefore := a.Ended <= outage.FirstAfter.Started && outage.FirstAfter.Ended-a.Ended < 3*FastInterval
		if a.Result == InDoubt && endedJustBefore {
			outage.Resolution = max(outage.Resolution, (a.Ended - a.Started).Round(FastInterval))
		}
	}
	if outage.LastBefore.Timeline != 0 {
		outage.countLoss(attempts)
	}
	return outage, nil
}

// confirmedAttempts returns the confirmed attempts. outageBefore[i] is true if an attempt failed
// just before confirmed[i], or if confirmed[i] was late by more than stallThreshold.
func confirmedAttempts(attempts []Attempt) (confirmed []Attempt, outageBefore []bool) {
	failed := false
	for _, a := range attempts {
		if a.Result != Confirmed {
			failed = true
			continue
		}
		late := false
		if len(confirmed) > 0 {
			previous := confirmed[len(confirmed)-1]
			late = a.Ended-previous.Ended > previous.Interval+stallThreshold
		}
		confirmed = append(confirmed, a)
		outageBefore = append(outageBefore, failed || late)
		failed = false
	}
	return confirmed, outageBefore
}

// mergeNearbyOutages extends the gap at index gap in both directions, over all outages that are
// separated by fewer than steadyWrites confirmed writes. It returns the first and the last index.
func mergeNearbyOutages(outageBefore []bool, gap int) (begin, end int) {
	begin = gap
	for {
		earlier := firstTrueIndex(outageBefore, max(begin-steadyWrites+1, 1), begin)
		if earlier < 0 {
			break
		}
		begin = earlier
	}
	end = gap
	for {
		later := firstTrueIndex(outageBefore, end+1, end+steadyWrites)
		if later < 0 {
			break
		}
		end = later
	}
	return begin, end
}

// firstTrueIndex returns the first index in [from, to) at which flags is true, or -1.
func firstTrueIndex(flags []bool, from, to int) int {
	for i := from; i < min(to, len(flags)); i++ {
		if flags[i] {
			return i
		}
	}
	return -1
}

// findChangeGap returns the index of the confirmed write that ends the gap of the primary change
// itself. That is the first write after from that has a new timeline. If there is none, it is the
// write after the longest gap, and a gap with an outage is preferred to one without.
func findChangeGap(confirmed []Attempt, outageBefore []bool, from, until time.Duration) (best int) {
	gap := func(i int) time.Duration { return confirmed[i].Ended - confirmed[i-1].Ended - confirmed[i-1].Interval }
	for i := 1; i < len(confirmed); i++ {
		switch {
		case confirmed[i].Ended <= from:
		case confirmed[i].Timeline != confirmed[i-1].Timeline:
			return i
		case best == 0:
			best = i
		case confirmed[i-1].Started > until && outageBefore[best]:
			// An outage after the primary change is unrelated to it.
		case outageBefore[i] && !outageBefore[best], outageBefore[i] == outageBefore[best] && gap(i) > gap(best):
			best = i
		}
	}
	return best
}

// countLoss sets o.Loss by following the test counter through the attempts up to the end of the
// outage. Whenever a server has a lower value than was written, the writes above that value are
// lost.
func (o *Outage) countLoss(attempts []Attempt) {
	loss := &recovery.Loss{Confirmed: o.LastBefore.WrittenValue, Survived: o.LastBefore.WrittenValue}
	o.Loss = loss
	o.lastSurvivorStart = o.LastBefore.Started
	var written []Attempt  // The writes that may be in the counter, by increasing WrittenValue.
	var newestLost Attempt // The newest lost write, until its WAL and transaction IDs are counted.
	for _, a := range attempts {
		if a.Ended > o.FirstAfter.Ended {
			break
		}
		keep := len(written)
		for a.Timeline != 0 && keep > 0 && written[keep-1].WrittenValue > a.FoundValue {
			keep--
		}
		if lost := written[keep:]; len(lost) > 0 && a.Ended > o.LastBefore.Ended {
			if last, acknowledged := o.countLostWrites(lost); acknowledged {
				newestLost = last
				loss.Confirmed = last.WrittenValue
				loss.Survived = a.FoundValue
				lastSurvivor := written[max(keep-1, 0)]
				loss.Time = last.Ended - lastSurvivor.Ended
				o.lastSurvivorStart = lastSurvivor.Started
				if keep == 0 { // The last surviving write is older than the recorded attempts.
					o.lastSurvivorStart = -1
					loss.Transactions += lost[0].WrittenValue - a.FoundValue - 1
				}
			}
		}
		written = written[:keep]
		if a.Result != Failed {
			written = append(written, a)
		}
		if newestLost.WrittenValue != 0 && a.XID != 0 && a.Timeline != newestLost.Timeline {
			if a.ForkPosition != 0 && newestLost.Position > a.ForkPosition {
				loss.Bytes = newestLost.Position - a.ForkPosition
			}
			if newestLost.XID >= a.XID { // The new primary reuses the IDs of the lost transactions.
				loss.XIDs = newestLost.XID - a.XID + 1
			}
			newestLost = Attempt{}
		}
	}
}

// setLossBounds marks the loss of a failover as a lower bound, and sets an upper bound if the last
// surviving write is known. The old primary may have served other clients until stoppedAt, although
// this client could not reach it. The loss stays exact if the timeline did not change, or if
// synchronous replication has held.
func (o *Outage) setLossBounds(stoppedAt time.Duration) {
	if o.Loss == nil || o.FirstAfter.Timeline == o.LastBefore.Timeline {
		return
	}
	if o.LastBefore.Sync && o.LostSynchronous+o.LostUnreplicated == 0 {
		return
	}
	o.Loss.IsLowerBound = true
	if o.lastSurvivorStart >= 0 {
		o.Loss.UpperBound = max(stoppedAt, o.LastBefore.Ended) - o.lastSurvivorStart
	}
}

// countLostWrites adds lost writes to the counters. It returns the last of them that the server had
// acknowledged, and false if all were in doubt.
func (o *Outage) countLostWrites(lost []Attempt) (last Attempt, acknowledged bool) {
	for _, a := range lost {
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
		last, acknowledged = a, true
	}
	return last, acknowledged
}

// ReplicaLag returns the longest span of writes that a standby can lack, if it has the WAL of
// timeline up to position and the primary was last seen at now. If the standby lacks all recorded
// writes, the span reaches back to the oldest one. ok is false if there is no committed write on
// that timeline or an earlier one.
func ReplicaLag(attempts []Attempt, timeline uint32, position uint64, now time.Duration) (lag time.Duration, ok bool) {
	for i := len(attempts) - 1; i >= 0; i-- {
		a := &attempts[i]
		if a.Result < Unreplicated || a.Timeline > timeline {
			continue
		}
		lag = max(now-a.Started, 0)
		ok = true
		if a.Position <= position {
			break
		}
	}
	return lag, ok
}
