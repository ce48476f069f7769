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

// time sets how long a trial would take, and words it.
func (f *Forecast) time(t *trial) string {
	took, from := t.spent(), "by its settings"
	past := t.past()
	switch f.Measured = len(past); {
	case len(past) > 0:
		var each []string
		for _, d := range past {
			each = append(each, textutil.Span(d))
		}
		slices.Sort(past)
		took, from = past[len(past)/2], "as measured"
		f.note("forecast.time", "took="+strings.Join(each, ","), "the median of its last failovers that went the same way%s",
			textutil.Either(t.endsAtOnce(), "; a host that falls silent is missed later than one that resets its connections", ", each with the wait for the lease as it is set now"))
	case t.was.Traits().SinglePrimary:
		promotion := t.model.promotionTime(t)
		took += promotion
		f.note("forecast.time", fmt.Sprintf("noticed=%s released=%s promotion=%s", textutil.Span(t.noticed()), textutil.Span(t.spent()), promotion),
			"no failover that went this way is on record; a power-off is taken to last %s", textutil.Span(cmp.Or(t.before.State.Host(t.host).Baseline(), powerOffTime)))
	default:
		f.note("forecast.time", "", "by the heartbeat of its quorum device; corosync may need longer for a new ring, and Pacemaker moves resources after that")
	}
	if backlog := t.model.applyLag(t); backlog > 0 {
		took += backlog
		from += ", including its backlog of unapplied changes"
		f.note("forecast.apply-lag", "lag="+textutil.Span(backlog), "applying the backlog is assumed to take as long as it has been waiting")
	}
	f.Seconds = took.Round(100 * time.Millisecond).Seconds()
	return fmt.Sprintf("about %s (%s)", about(took), from)
}

// noticed returns after how long the lease died in a trial.
func (t *trial) noticed() time.Duration {
	if run := t.cluster().Current(); run != nil && run.Phase("lease-dead") != nil {
		return run.Phase("lease-dead").At.Add(-t.State.Leaderless).Sub(t.before.Now)
	}
	return t.spent()
}

// past returns how long the last failovers took that went the way of a trial. The wait for a lease depends on its TTL and
// on chance, so that part is the trial's; so is the time to notice where no witness has seen the last write.
func (t *trial) past() (out []time.Duration) {
	for _, run := range slices.Backward(t.was.Runs) {
		dead := cmp.Or(run.Phase("lease-dead"), run.Phase("granted"))
		end := cmp.Or(run.Phase(cluster.PhaseWritable), run.Phase("granted"))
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
func (t *trial) like(run *cluster.Run) bool {
	if t.rule == "" {
		return run.Kind == cluster.RunHandover && run.Reason == string(host.GradeUnguarded) && run.Phase(cluster.PhaseWritable) != nil
	}
	last := cmp.Or(run.Phase(cluster.PhaseEvidence), run.Phase("decided"))
	if run.Kind != cluster.RunFailover || run.To == run.From {
		return false
	}
	if last == nil || last.Rule != t.rule {
		return false
	}
	decided := run.Phase("decided")
	if wasFast := decided != nil && decided.Rule == ruleFast; wasFast != t.fast {
		return false
	}
	if !t.grade().Proves() {
		return true // Failed power-offs do not delay other evidence.
	}
	off, _ := t.powerOff(t.host)
	smooth := run.Phase("held") == nil && run.Phase("unproven") == nil
	return smooth && off.Unreachable == 0
}

// endsAtOnce reports whether the failover of the trial waits for neither the lease nor a watchdog.
func (t *trial) endsAtOnce() bool {
	return t.fast && (t.grade().Proves() || t.grade() == host.GradeSync)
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

// loss sets what the best of the successors lacks, which is the one that wins, and words it to follow the time. A look at an
// asynchronous standby is no bound for the next moment.
func (f *Forecast) loss(t *trial, standbys []recovery.Standby) string {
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
		f.note("forecast.loss", "", "only who has every write that waited for a standby can take over")
		return " and lose no synchronous write"
	}
	var timed []time.Duration
	var lags []int64
	for _, name := range t.successors {
		if i := slices.IndexFunc(standbys, func(s recovery.Standby) bool { return s.Member == name && s.Timed && s.Unfit == "" }); i >= 0 {
			timed = append(timed, standbys[i].Lag)
		}
		if m := c.MemberNamed(name); m != nil && m.Position > 0 && c.Position > 0 {
			lags = append(lags, c.Behind(m, s.Now))
		}
	}
	if len(lags) > 0 {
		f.Lag = new(slices.Min(lags))
	}
	amount, by := "", "the positions that the members reported last"
	switch {
	case len(timed) > 0:
		f.Loss, by = new(slices.Min(timed).Round(time.Millisecond).Seconds()), "the marker writes of this witness"
		amount = textutil.Either(*f.Loss > 0, about(slices.Min(timed))+" of writes", "")
	case f.Lag == nil:
		f.note("forecast.loss", "", "no successor has reported its position")
		return " and lose an unknown amount"
	case *f.Lag > 0:
		amount = textutil.Either(c.Traits().WALPositions, baseline.Show("bytes", float64(*f.Lag))+" of WAL", textutil.Count(uint64(*f.Lag), "position"))
	}
	f.note("forecast.loss", "", "replication is asynchronous, so this is no bound: it is what the best successor lacked by %s", by)
	if amount == "" {
		f.lossText = "possibly the last writes"
		return " and might lose the last writes"
	}
	f.lossText = "about " + amount
	return " and lose " + f.lossText
}
