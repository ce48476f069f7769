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

// lastRuns is of how many failovers the median is taken.
const lastRuns = 5

// time sets how long a trial would take. It returns that time in words, and a sentence about its basis.
func (f *Forecast) time(t *trial) (duration, basis string) {
	took, from := t.spent(), "The time is estimated from the settings"
	past := t.past()
	switch f.MeasuredFailovers = len(past); {
	case len(past) > 0:
		var each []string
		for _, d := range past {
			each = append(each, textutil.FormatAge(d))
		}
		slices.Sort(past)
		took, from = past[len(past)/2], "The time was measured in earlier failovers"
		f.note("forecast.time", "took="+strings.Join(each, ","), "the time is the median of recent failovers of the same kind%s",
			textutil.Either(t.endsAtOnce(),
				". Detection takes longer for a host that stops responding than for one that resets its connections",
				", adjusted for the current lease TTL"))
	case t.was.Traits().SinglePrimary:
		promotion := t.model.promotionTime(t)
		took += promotion
		f.note("forecast.time", fmt.Sprintf("detected=%s released=%s promotion=%s", textutil.FormatAge(t.noticed()), textutil.FormatAge(t.spent()), promotion),
			"no failover of this kind has been recorded, so the time is an estimate. A power-off is assumed to take %s", textutil.FormatAge(cmp.Or(t.before.State.Host(t.host).MedianPowerOffTime(),
				powerOffTime)))
	default:
		f.note("forecast.time", "",
			"the time is estimated from the heartbeat interval of the quorum device. "+
				"Recovery can take longer, because corosync must form a new ring before Pacemaker moves resources")
	}
	if backlog := t.model.applyLag(t); backlog > 0 {
		took += backlog
		from += ", and includes applying the replica's backlog of changes"
		f.note("forecast.apply-lag", "lag="+textutil.FormatAge(backlog), "the replica must apply its backlog first. "+
			"The forecast assumes that this takes as long as the replica's current apply lag")
	}
	f.Seconds = took.Round(100 * time.Millisecond).Seconds()
	return "about " + about(took), from
}

// noticed returns after how long the lease died in a trial.
func (t *trial) noticed() time.Duration {
	if run := t.cluster().CurrentTransition(); run != nil && run.Phase("lease-lost") != nil {
		return run.Phase("lease-lost").At.Add(-t.State.Leaderless).Sub(t.before.Now)
	}
	return t.spent()
}

// past returns how long the last failovers took that went the way of a trial. The wait for a lease depends on its TTL and
// on chance, so that part is the trial's; so is the time to notice where no witness has seen the last write.
func (t *trial) past() (out []time.Duration) {
	for _, run := range slices.Backward(t.was.Transitions) {
		dead := cmp.Or(run.Phase("lease-lost"), run.Phase("promoted"))
		end := cmp.Or(run.Phase(cluster.PhaseWritable), run.Phase("promoted"))
		if !t.was.Traits().SinglePrimary || len(out) == lastRuns || end == nil || run.Blackout || !t.like(run) {
			continue
		}
		if outage, _, seen := run.Outage(); seen && t.endsAtOnce() {
			out = append(out, outage)
		} else {
			out = append(out, end.At.Add(t.noticed()).Sub(dead.At))
		}
	}
	return out
}

// like says whether a run was decided by the rule of a trial, and waited for nothing that the trial did not.
func (t *trial) like(run *cluster.Transition) bool {
	if t.rule == "" {
		return run.Kind == cluster.TransitionHandover && run.Reason == string(host.EvidenceUnfenced) && run.Phase(cluster.PhaseWritable) != nil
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
	if !t.grade().ConfirmsPowerOff() {
		return true // Failed power-offs do not delay other evidence.
	}
	off, _ := t.powerOff(t.host)
	smooth := run.Phase("blocked") == nil && run.Phase("fencing-unconfirmed") == nil
	return smooth && off.UnreachableLevels == 0
}

// endsAtOnce reports whether the failover of the trial waits for neither the lease nor a watchdog.
func (t *trial) endsAtOnce() bool {
	return t.fast && (t.grade().ConfirmsPowerOff() || t.grade() == host.EvidenceSyncReplication)
}

// about rounds a time to what can be known of it.
func about(d time.Duration) string {
	switch {
	case d >= 2*time.Minute:
		return fmt.Sprintf("%.0f min", d.Minutes())
	case d < 950*time.Millisecond:
		return fmt.Sprintf("%.1f s", max(d.Seconds(), 0.1))
	}
	return fmt.Sprintf("%.0f s", d.Seconds())
}

// loss sets what the best of the successors lacks, which is the one that wins, and returns a sentence about it or "". A look at an
// asynchronous standby is no bound for the next moment.
func (f *Forecast) loss(t *trial, standbys []recovery.StandbyLag) string {
	f.lossText = "unknown"
	s, c := t.before.State, t.was
	switch {
	case !t.model.hasData(t):
		return "" // no data that the witnesses know of
	case len(t.successors) == 0:
		return ""
	case t.model.isSynchronous(t):
		f.Loss = new(0.0)
		f.lossText = "none"
		f.note("forecast.loss", "", "only a replica that has every synchronously replicated write can be promoted")
		return "No synchronously replicated write would be lost. "
	}
	var timed []time.Duration
	var lags []int64
	for _, name := range t.successors {
		if i := slices.IndexFunc(standbys, func(s recovery.StandbyLag) bool { return s.Member == name && s.Measured && s.IneligibleReason == "" }); i >= 0 {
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
	amount, by := "", "the positions that the members last reported"
	switch {
	case len(timed) > 0:
		f.Loss, by = new(slices.Min(timed).Round(time.Millisecond).Seconds()), "this witness's test writes"
		amount = textutil.Either(*f.Loss > 0, about(slices.Min(timed))+" of writes", "")
	case f.Lag == nil:
		f.note("forecast.loss", "", "no eligible replica has reported a position that can be compared with the primary's")
		return "An unknown amount of data would be lost. "
	case *f.Lag > 0:
		amount = textutil.Either(c.Traits().WALPositions, baseline.FormatValue("bytes", float64(*f.Lag))+" of WAL",
			textutil.FormatCount(uint64(*f.Lag), "position")+" of the replication log (bytes for Redis, transactions for MariaDB)")
	}
	f.note("forecast.loss", "",
		"replication is asynchronous, so the loss could be larger. The estimate is the lag of the best replica, according to %s",
		by)
	if amount == "" {
		f.lossText = "possibly the last writes"
		return "The last writes might be lost. "
	}
	f.lossText = "about " + amount
	return "About " + amount + " would be lost. "
}
