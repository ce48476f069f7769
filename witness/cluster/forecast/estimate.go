package forecast

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/alert/baseline"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/recovery"
)

// maxMeasuredFailovers is the number of recent failovers from which the median time is taken.
const maxMeasuredFailovers = 5

// estimateTime sets Seconds and MeasuredFailovers for the simulated failover t, and adds findings
// that explain the estimate. It prefers the median of similar past failovers to the simulated time.
// It returns the time as text, and a sentence that says how the time was determined.
func (f *Forecast) estimateTime(t *trial) (duration, basis string) {
	took := t.releasedAfter
	from := "The time is estimated from the settings"
	past := t.pastFailoverTimes()
	f.MeasuredFailovers = len(past)
	switch {
	case len(past) > 0:
		var each []string
		for _, d := range past {
			each = append(each, textutil.FormatAge(d))
		}
		slices.Sort(past)
		took = past[len(past)/2]
		from = "The time was measured in earlier failovers"
		caveat := ". It is adjusted for the current lease TTL"
		if t.endsWithoutTimer() {
			caveat = ". A failover can take longer if the failed host hangs instead of closing its connections"
		}
		f.addFinding("forecast.time", "took="+strings.Join(each, ","),
			"the failover time is the median of recent failovers of the same kind%s", caveat)
	case t.original.Traits().SinglePrimary:
		took += t.promotion
		detected := textutil.FormatAge(t.leaseLostAfter)
		released := textutil.FormatAge(t.releasedAfter)
		inputs := fmt.Sprintf("detected=%s released=%s promotion=%s", detected, released, t.promotion)
		powerOff := cmp.Or(t.before.State.Host(t.host).MedianPowerOffTime(), powerOffTime)
		f.addFinding("forecast.time", inputs,
			"no failover of this kind has been recorded, so the time is an estimate. "+
				"The estimate assumes that a power-off takes %s",
			textutil.FormatAge(powerOff))
	default:
		f.addFinding("forecast.time", "",
			"the failover time is estimated from the heartbeat interval of the quorum device. "+
				"Recovery can take longer, "+
				"because corosync must agree on a new cluster membership before Pacemaker moves resources")
	}
	if backlog := t.model.applyLag(t); backlog > 0 {
		took += backlog
		from += ", and includes the time that the replica needs to apply its backlog of changes"
		f.addFinding("forecast.apply-lag", "lag="+textutil.FormatAge(backlog),
			"the replica must apply its backlog of changes before it can take over. The replica's current apply lag "+
				"is therefore added to the estimated failover time")
	}
	f.Seconds = took.Round(100 * time.Millisecond).Seconds()
	return "about " + formatApproximate(took), from
}

// timeToLeaseLoss returns the time from the simulated failure until the primary lost its lease. If
// the trial has recorded no such moment, it returns the duration of the whole trial. The time of a
// phase includes all periods without a Raft leader, which are subtracted to get the cluster time.
func (t *trial) timeToLeaseLoss() time.Duration {
	if run := t.currentCluster().CurrentTransition(); run != nil && run.Phase("lease-lost") != nil {
		return run.Phase("lease-lost").At.Add(-t.State.Leaderless).Sub(t.before.Now)
	}
	return t.elapsedTime()
}

// pastFailoverTimes returns the durations of the most recent real failovers that resemble the
// trial, newest first.
//
// The wait for a lease to expire depends on the TTL and on chance, so that part of each duration is
// replaced by the value from the trial. The same applies to the detection time if no witness saw
// the last write before the outage.
func (t *trial) pastFailoverTimes() (out []time.Duration) {
	if !t.original.Traits().SinglePrimary {
		return nil
	}
	for _, transition := range slices.Backward(t.original.Transitions) {
		if len(out) == maxMeasuredFailovers {
			break
		}
		promoted := transition.Phase("promoted")
		leaseLost := cmp.Or(transition.Phase("lease-lost"), promoted)
		end := cmp.Or(transition.Phase(cluster.PhaseWritable), promoted)
		isAtypical := transition.Blackout || transition.NetworkDrill
		if end == nil || isAtypical || !t.isSimilarFailover(transition) {
			continue
		}
		if outage, _, seen := transition.Outage(); seen && t.endsWithoutTimer() {
			out = append(out, outage)
		} else {
			out = append(out, end.At.Add(t.leaseLostAfter).Sub(leaseLost.At))
		}
	}
	return out
}

// isSimilarFailover reports whether a past transition was decided by the same rule as the trial,
// and had no delay that the trial does not have. Only such a transition predicts the time. Both
// must also agree on whether the failover was fast, which means that the lease was revoked before
// it expired. A failover by power-off is similar only if the past one was never blocked or retried,
// and the trial does not have to wait for an unreachable fencing level.
func (t *trial) isSimilarFailover(run *cluster.Transition) bool {
	if t.rule == "" {
		// The trial needed no decision by the witnesses, so it resembles a handover without
		// fencing.
		isUnfencedHandover := run.Kind == cluster.TransitionHandover && run.Reason == string(host.EvidenceUnfenced)
		return isUnfencedHandover && run.Phase(cluster.PhaseWritable) != nil
	}
	last := cmp.Or(run.Phase(cluster.PhaseEvidence), run.Phase("decided"))
	if run.Kind != cluster.TransitionFailover || run.To == run.From {
		return false
	}
	if last == nil || last.Rule != t.rule {
		return false
	}
	decided := run.Phase("decided")
	if wasFast := decided != nil && decided.Rule == ruleFast; wasFast != t.fast {
		return false
	}
	if !t.evidence.IsFromDevice() {
		return true // Failed power-offs do not delay other evidence.
	}
	off, _ := t.survivingFenceLevel(t.host)
	smooth := run.Phase("blocked") == nil && run.Phase("fencing-unconfirmed") == nil
	return smooth && off.UnreachableLevels == 0
}

// endsWithoutTimer reports whether the failover of the trial waits for neither the lease nor a
// watchdog. That is so if the lease was revoked before it expired (fast), and a power-off or
// synchronous replication showed that the primary can no longer commit.
func (t *trial) endsWithoutTimer() bool {
	return t.fast && (t.evidence.ConfirmsPowerOff() || t.evidence == host.EvidenceSyncReplication)
}

// formatApproximate formats a duration with no more precision than an estimate justifies.
func formatApproximate(d time.Duration) string {
	switch {
	case d >= 2*time.Minute:
		return fmt.Sprintf("%.0f min", d.Minutes())
	case d < 950*time.Millisecond:
		return fmt.Sprintf("%.1f s", max(d.Seconds(), 0.1))
	}
	return fmt.Sprintf("%.0f s", d.Seconds())
}

// estimateLoss sets the expected data loss to the lag of the most advanced successor, because that
// member would be promoted. It returns a sentence for the summary, or "" if there is nothing to
// report. The current lag of an asynchronous standby is only an estimate, and not an upper limit.
func (f *Forecast) estimateLoss(t *trial, standbys []recovery.StandbyLag) string {
	f.lossText = "unknown"
	s, c := t.before.State, t.original
	switch {
	case !t.model.hasData(t):
		return "" // The witnesses know of no data that could be lost.
	case len(t.successors) == 0:
		return ""
	case t.model.isSynchronous(t):
		f.Loss = new(0.0)
		f.lossText = "none"
		f.addFinding("forecast.loss", "",
			"no data loss is expected. A replica is promoted only if it has every synchronously replicated write")
		return "No synchronously replicated write would be lost. "
	}
	var timed []time.Duration
	var lags []int64
	for _, name := range t.successors {
		isMeasured := func(standby recovery.StandbyLag) bool {
			return standby.Member == name && standby.Measured && standby.IneligibleReason == ""
		}
		if i := slices.IndexFunc(standbys, isMeasured); i >= 0 {
			timed = append(timed, standbys[i].Lag)
		}
		if !t.model.isLagKnown(t, name) {
			continue
		}
		if m := c.MemberNamed(name); m != nil && m.Position > 0 && c.Position > 0 {
			lags = append(lags, c.MinLag(m, s.Now))
		}
	}
	if len(lags) > 0 {
		f.Lag = new(slices.Min(lags))
	}
	amount := ""
	source := "the replication progress that the members last reported"
	switch {
	case len(timed) > 0:
		f.Loss = new(slices.Min(timed).Round(time.Millisecond).Seconds())
		source = "this witness's test writes"
		if *f.Loss > 0 {
			amount = formatApproximate(slices.Min(timed)) + " of writes"
		}
	case f.Lag == nil:
		f.addFinding("forecast.loss", "",
			"the data loss is unknown, because no eligible replica has a known replication lag")
		return "An unknown amount of data would be lost. "
	case *f.Lag > 0 && c.Traits().WALPositions:
		amount = baseline.FormatValue("bytes", float64(*f.Lag)) + " of WAL"
	case *f.Lag > 0:
		amount = fmt.Sprintf("%d bytes (with Redis) or transactions (with MariaDB)", *f.Lag)
	}
	f.addFinding("forecast.loss", "",
		"replication is asynchronous, so the actual data loss could be larger than the estimate. "+
			"The estimate is the lag of the most up-to-date replica. That lag is calculated from %s",
		source)
	if amount == "" {
		f.lossText = "possibly the last writes"
		return "The last writes might be lost. "
	}
	f.lossText = "about " + amount
	return "About " + amount + " would be lost. "
}
