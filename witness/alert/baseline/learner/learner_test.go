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

// start runs the learner of a witness, whose round trip to w3 is trip.
func start(t *testing.T, n *memlog.Node, dir string, trip *atomic.Int64) (l *Learner, stop func()) {
	c := &check.Checker{}
	c.Node = n
	l = &Learner{Node: n, Checker: c, File: filepath.Join(dir, n.Name()), Log: slog.New(slog.DiscardHandler), RoundTripTimes: func() map[string]time.Duration {
		return map[string]time.Duration{"w3": time.Duration(trip.Load())}
	}}
	n.SetCallHandler(func(ctx context.Context, _ string, req []byte) ([]byte, error) { return l.HandleRPC(ctx, "", req) })
	return l, memlog.Go(t, l.Run)
}

func all(string, string) bool { return true }

func TestAnotherWitnessFindsItAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, dir := memlog.New("w1", "w2", "w3"), t.TempDir()
		var calm, trip atomic.Int64
		trip.Store(int64(8 * time.Millisecond))
		_, stop := start(t, log.Witness("w2"), dir, &trip)
		time.Sleep(26 * time.Hour)
		stop()
		_, stop = start(t, log.Witness("w2"), dir, &trip)
		must.WriteFile(t, filepath.Join(dir, "w1"), must.ReadFile(t, filepath.Join(dir, "w2"))[:40]) // damaged
		leader, _ := start(t, log, dir, &calm)

		trip.Store(int64(40 * time.Millisecond))
		time.Sleep(18 * time.Minute)
		must.Contain(t, fmt.Sprint(leader.Conditions(log.View())), "baseline-anomaly/round-trip/w3", "the round-trip time to witness w3 is 41 ms, measured from w2. The usual value at this hour is 7.9 ms")
		stop()
		start(t, log.Witness("w2"), dir, &trip)
		time.Sleep(time.Second)
		restarted, _ := start(t, log.Witness("w3"), dir, &calm)
		time.Sleep(2 * time.Second)
		must.Equal(t, len(restarted.Conditions(log.View())), 1, "new starts end nothing")
		trip.Store(int64(8 * time.Millisecond))
		time.Sleep(18 * time.Minute)
		must.Equal(t, len(leader.Conditions(log.View())), 0)
		must.Equal(t, len(log.Entries()), len(memlog.New("w1", "w2", "w3").Entries()))
	})
}

// renewing is a witness that knows when the holder has renewed.
type renewing struct {
	*memlog.Node
	last *time.Time
}

func (r renewing) SinceRenewal(int64) (time.Duration, bool) { return time.Since(*r.last), true }

func TestSilencesOfAllLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, last := memlog.New("w1", "w2", "w3"), time.Now()
		log.SetUpPatroni(t, "")
		var both []*Learner
		for _, name := range []string{"w1", "w2"} {
			l := &Learner{Node: renewing{log.Witness(name), &last}}
			l.clear()
			log.Witness(name).SetCallHandler(func(ctx context.Context, _ string, req []byte) ([]byte, error) { return l.HandleRPC(ctx, "", req) })
			both = append(both, l)
		}
		renew := func(gaps ...int) {
			for _, gap := range gaps {
				for range gap {
					for _, l := range both {
						l.watchRenewals(log.State(), time.Now())
					}
					time.Sleep(time.Second)
				}
				last = time.Now()
			}
		}
		renew(10, 27, 10, 10)
		log.SetLeader("w2")
		renew(10, 26, 10, 5)
		time.Sleep(time.Minute) // the leader itself stands still
		last = time.Now()
		renew(10, 1)
		got := both[0].Report(t.Context(), "demo", all)
		must.Equal(t, fmt.Sprint(got.UnreachableWitnesses, got.TTLAnalyses), "[w3] [{demo 103 17 [{20 5 false 2 false} {30 10 true 0 false} {45 10 false 0 false} {60 10 false 0 false}]}]")
		must.Equal(t, len(both[0].Report(t.Context(), "", func(string, string) bool { return false }).TTLAnalyses), 0)
	})
}

// BenchmarkFull is the work of a minute, and the file, with every series that there can be and a week of noise in each.
func BenchmarkFull(b *testing.B) {
	l := &Learner{File: filepath.Join(b.TempDir(), "baselines")}
	l.clear()
	for measure, m := range baseline.Metrics {
		for i := range m.MaxSeries {
			s := new(baseline.Series)
			for h := range s.High {
				s.Median[h], s.High[h] = uint8(80+rand.N(4)), uint8(90+rand.N(8))
			}
			l.series[measure][fmt.Sprint("cluster-", i)], l.silences[fmt.Sprint("cluster-", i)] = s, new(baseline.RenewalDelays)
		}
	}
	b.Run("minute", func(b *testing.B) {
		for now := time.Now(); b.Loop(); now = now.Add(time.Minute) {
			for measure, all := range l.series {
				for _, s := range all {
					s.Add(&baseline.Metrics[measure], now, 0, 0.01)
				}
			}
			l.abnormal(now)
		}
	})
	b.Run("save", func(b *testing.B) {
		for b.Loop() {
			l.save()
		}
		b.ReportMetric(float64(must.Get(os.Stat(l.File))(b).Size()), "bytes")
	})
}
