package pairs

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"quorate/test/lab"
)

// Full says whether the whole figures are wanted, as by `make integration RUN=pairs`, or a sample.
func Full() bool { return os.Getenv("QUORATE_PAIRS") == "full" }

// outcome is what came of one fault.
type outcome struct {
	fault          string
	moved, stalled bool
	loss           Loss
}

// Campaign brings random faults on pairs that run side by side, with a [Pair.Check] after each: 100 on four pairs if [Full], else
// two on one. options is called for each pair. In the environment, SEED repeats the faults of a run (not its timing),
// QUORATE_FAULTS is another number of them, QUORATE_SIDE one of pairs, and QUORATE_FAULT has the names of those that are wanted.
func Campaign(t *testing.T, options func() Options) {
	faults, side := 2, 1
	if Full() {
		faults, side = 100, 4
	}
	faults, side = cmp.Or(number("QUORATE_FAULTS"), faults), cmp.Or(number("QUORATE_SIDE"), side)
	seed := cmp.Or(number("SEED"), 1+rand.N(1_000_000))
	t.Logf("SEED=%d", seed)
	outcomes := make([][]outcome, side)
	var running sync.WaitGroup
	for i := range side {
		running.Go(func() { // t.Parallel would run no more of them than there are processors, and they mostly wait
			t.Run(fmt.Sprint(i), func(t *testing.T) {
				p, dice := Open(t, options()), rand.New(rand.NewPCG(uint64(seed), uint64(i)))
				var deck []Fault
				for n := i; n < faults && !t.Failed(); n += side {
					if len(deck) == 0 {
						deck = p.shuffled(dice)
					}
					outcomes[i], deck = append(outcomes[i], p.suffer(t, deck[0], dice)), deck[1:]
				}
			})
		})
	}
	running.Wait()
	tell(t, slices.Concat(outcomes...))
}

func number(name string) int {
	n, _ := strconv.Atoi(os.Getenv(name)) // none is 0
	return n
}

// shuffled has each fault once, so that all of them come about as often.
func (p *Pair) shuffled(dice *rand.Rand) []Fault {
	deck := slices.DeleteFunc(slices.Clone(Faults), func(f Fault) bool {
		return p.TrueTime && f.Name == clockJump || !strings.Contains(cmp.Or(os.Getenv("QUORATE_FAULT"), f.Name), f.Name)
	})
	dice.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
	return deck
}

// suffer brings a fault, three times of four on the holder. One in three is healed at any moment, even amid the failover; the
// others last until the pair takes writes in spite of them.
func (p *Pair) suffer(t testing.TB, f Fault, dice *rand.Rand) outcome {
	holder := p.Heal(t)
	victim, role := holder, "holder"
	if dice.IntN(4) == 0 {
		victim, role = holder.Peer, "standby"
	}
	lab.Sleep(t, time.Duration(dice.Int64N(int64(p.TTL/3)))) // any moment between two renewals
	lasts, brief := time.Duration(dice.Int64N(int64(p.TTL*3/2))), dice.IntN(3) == 0
	began, o := time.Now(), outcome{fault: f.Name}
	t.Logf("%s %s at %s, the %s; brief: %t", began.Format("15:04:05.000"), f.Name, victim.Name, role, brief)
	server, row := p.Service.PID(holder), p.Client.last.Load()
	f.Bring(t, p, victim, dice)
	if brief || f.Name == switchover {
		lab.Sleep(t, lasts)
	} else {
		o.stalled = nil != lab.Until(t.Context(), 30*time.Second+5*p.TTL, "writes", func(context.Context) error {
			return p.Client.AckedSince(began.Add(p.TTL*5/4), "")
		})
	}
	o.loss = p.Check(t)
	o.moved = p.Heal(t) != holder
	t.Logf("  moved: %t, stalled: %t, outage %.1f s, %d acknowledged rows lost %q", o.moved, o.stalled, p.Client.Outage(began).Seconds(), len(o.loss.Acked), o.loss.Printed)
	// Unless a loaded machine has made a crash of it, or the rows are those of a failover that came late.
	if f.Name == switchover && server == p.Service.PID(holder) && len(o.loss.Acked) > 0 && slices.Max(o.loss.Acked) > row {
		t.Errorf("a planned move has lost rows: %v", o.loss.Acked)
	}
	return o
}

// tell prints the figures. A pair that never writes again keeps every promise, so that fails, too; but a few may have to wait for
// the healing, as when a loaded machine has made the holder go alone just before its fault.
func tell(t testing.TB, outcomes []outcome) {
	type sum struct{ faults, moved, stalled, losses, rows int }
	sums := map[string]sum{}
	one := map[bool]int{true: 1}
	for _, o := range outcomes {
		for _, name := range []string{o.fault, "all"} {
			s := sums[name]
			sums[name] = sum{s.faults + 1, s.moved + one[o.moved], s.stalled + one[o.stalled], s.losses + one[len(o.loss.Acked) > 0], s.rows + len(o.loss.Acked)}
		}
	}
	for _, f := range append(slices.Clone(Faults), Fault{Name: "all"}) {
		if s, seen := sums[f.Name]; seen {
			t.Logf("%-14s %3d faults, %3d moved the lease, %d stalled, %2d lost acknowledged rows (%d)", f.Name, s.faults, s.moved, s.stalled, s.losses, s.rows)
		}
	}
	if all := sums["all"]; all.stalled > max(1, all.faults/20) {
		t.Errorf("in %d of %d faults nobody took writes until it was healed", all.stalled, all.faults)
	}
}
