package learner

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/alert/baseline"
	"github.com/quorate/quorate/witness/alert/check"
)

// startLearner runs the learner of a witness that measures roundTrip as its round-trip time to w3.
func startLearner(t *testing.T, n *memlog.Node, dir string, roundTrip *atomic.Int64) (l *Learner, stop func()) {
	c := &check.Checker{}
	c.Node = n
	l = &Learner{
		Node:    n,
		Checker: c,
		File:    filepath.Join(dir, n.Name()),
		Log:     slog.New(slog.DiscardHandler),
		RoundTripTimes: func() map[string]time.Duration {
			return map[string]time.Duration{"w3": time.Duration(roundTrip.Load())}
		},
	}
	n.SetCallHandler(func(ctx context.Context, _ string, req []byte) ([]byte, error) {
		return l.HandleRPC(ctx, "", req)
	})
	return l, memlog.Go(t, l.Run)
}

func seesEverything(string, string) bool { return true }

func TestAnomalyOfAnotherWitnessSurvivesRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, dir := memlog.New("w1", "w2", "w3"), t.TempDir()
		var calm, trip atomic.Int64
		trip.Store(int64(8 * time.Millisecond))
		_, stop := startLearner(t, log.Witness("w2"), dir, &trip)
		time.Sleep(26 * time.Hour)
		stop()
		_, stop = startLearner(t, log.Witness("w2"), dir, &trip)
		// Give w1 a damaged file.
		must.WriteFile(t, filepath.Join(dir, "w1"), must.ReadFile(t, filepath.Join(dir, "w2"))[:40])
		leader, _ := startLearner(t, log, dir, &calm)

		trip.Store(int64(40 * time.Millisecond))
		time.Sleep(18 * time.Minute)
		must.Contain(t, fmt.Sprint(leader.Conditions(log.View())), "baseline-anomaly/round-trip/w3",
			"the round-trip time to witness w3 is 41 ms, as measured by witness w2. "+
				"The usual value at this hour is 7.9 ms")
		stop()
		startLearner(t, log.Witness("w2"), dir, &trip)
		time.Sleep(time.Second)
		restarted, _ := startLearner(t, log.Witness("w3"), dir, &calm)
		time.Sleep(2 * time.Second)
		must.Equal(t, len(restarted.Conditions(log.View())), 1, "new starts end nothing")
		trip.Store(int64(8 * time.Millisecond))
		time.Sleep(18 * time.Minute)
		must.Equal(t, len(leader.Conditions(log.View())), 0)
		must.Equal(t, len(log.Entries()), len(memlog.New("w1", "w2", "w3").Entries()))
	})
}

// renewalNode is a witness that reports *last as the time of every lease's latest renewal.
type renewalNode struct {
	*memlog.Node
	last *time.Time
}

func (r renewalNode) SinceRenewal(int64) (time.Duration, bool) { return time.Since(*r.last), true }

func TestRenewalDelaysOfAllLeadersAreCombined(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, last := memlog.New("w1", "w2", "w3"), time.Now()
		log.SetUpPatroni(t, "")
		var both []*Learner
		for _, name := range []string{"w1", "w2"} {
			l := &Learner{Node: renewalNode{log.Witness(name), &last}}
			l.resetBaselines()
			log.Witness(name).SetCallHandler(func(ctx context.Context, _ string, req []byte) ([]byte, error) {
				return l.HandleRPC(ctx, "", req)
			})
			both = append(both, l)
		}
		renew := func(gaps ...int) {
			for _, gap := range gaps {
				for range gap {
					for _, l := range both {
						l.pollRenewals(log.State(), time.Now())
					}
					time.Sleep(time.Second)
				}
				last = time.Now()
			}
		}
		renew(10, 27, 10, 10)
		log.SetLeader("w2")
		renew(10, 26, 10, 5)
		time.Sleep(time.Minute) // The leader itself stalls, which must not count as a late renewal.
		last = time.Now()
		renew(10, 1)
		got := both[0].Report(t.Context(), "demo", seesEverything)
		must.Equal(t, fmt.Sprint(got.UnreachableWitnesses, got.TTLAnalyses),
			"[w3] [{demo 103 17 [{20 5 false 2 false} {30 10 true 0 false} {45 10 false 0 false} {60 10 false 0 "+
				"false}]}]")
		must.Equal(t, len(both[0].Report(t.Context(), "", func(string, string) bool { return false }).TTLAnalyses), 0)
	})
}

// BenchmarkMaxSeries measures the sampling of one minute and the writing of the file, with the
// maximum number of series and a week of noise in each.
func BenchmarkMaxSeries(b *testing.B) {
	l := &Learner{File: filepath.Join(b.TempDir(), "baselines")}
	l.resetBaselines()
	for metric, m := range baseline.Metrics {
		for i := range m.MaxSeries {
			s := new(baseline.Series)
			for h := range s.High {
				s.Median[h] = uint8(80 + rand.N(4))
				s.High[h] = uint8(90 + rand.N(8))
			}
			l.series[metric][fmt.Sprint("cluster-", i)] = s
			l.renewalDelays[fmt.Sprint("cluster-", i)] = new(baseline.RenewalDelays)
		}
	}
	b.Run("minute", func(b *testing.B) {
		for now := time.Now(); b.Loop(); now = now.Add(time.Minute) {
			for metric, all := range l.series {
				for _, s := range all {
					s.Add(&baseline.Metrics[metric], now, 0, 0.01)
				}
			}
			l.findAnomalies(now)
		}
	})
	b.Run("save", func(b *testing.B) {
		for b.Loop() {
			l.saveBaselines()
		}
		b.ReportMetric(float64(must.Get(os.Stat(l.File))(b).Size()), "bytes")
	})
}
