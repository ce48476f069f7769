package drift

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness/health"
)

const (
	lookEvery  = time.Minute
	backWithin = 5 * time.Second // until a witness that is back is not called silent any more
	askTime    = 3 * time.Second
	freshFor   = time.Second // a report is as good as a new one: it runs a program
)

// ReportMethod is the call between witnesses that [Detector.HandleReport] answers.
const ReportMethod = "drift.report"

// Peer is a witness as this one knows it.
type Peer struct {
	Name        string
	LastContact time.Time
	Appliance   bool // nobody can log in to it
}

// Detector compares this witness with the others, at its own pace.
type Detector struct {
	Call        func(ctx context.Context, node, method string, req []byte) ([]byte, error)
	Peers       func() []Peer        // this witness too
	LocalReport func() WitnessReport // what its parts know; sockets, firewall and clock are added here

	found atomic.Pointer[[]Difference]
	mu    sync.Mutex
	self  WitnessReport // the last report of this witness
	made  time.Time     // and when it was made
}

// HandleReport gives the report of this witness to another one.
func (d *Detector) HandleReport(ctx context.Context, _ string, _ []byte) ([]byte, error) {
	return json.Marshal(d.report(ctx))
}

// Run compares until ctx ends.
func (d *Detector) Run(ctx context.Context) error {
	tick := time.NewTicker(backWithin)
	defer tick.Stop()
	for last := time.Now(); ; {
		select {
		case now := <-tick.C:
			if now.Sub(last) >= lookEvery || d.back() {
				last = now
				d.Detect(ctx)
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// back says whether a witness is heard that gave no report the last time.
func (d *Detector) back() bool {
	return slices.ContainsFunc(d.LastDifferences(), func(f Difference) bool {
		return f.ID == IDUnreachable && slices.ContainsFunc(d.Peers(), func(m Peer) bool {
			return slices.Contains(f.Witnesses, m.Name) && time.Since(m.LastContact) < backWithin
		})
	})
}

// LastDifferences returns what the last look has found.
func (d *Detector) LastDifferences() []Difference {
	if f := d.found.Load(); f != nil {
		return *f
	}
	return nil
}

// Detect asks all witnesses for their reports and compares them.
func (d *Detector) Detect(ctx context.Context) ([]WitnessReport, []Difference) {
	members := d.Peers()
	heard := make([]ReceivedReport, len(members))
	var appliances []string
	var wg panics.Group
	for i, m := range members {
		wg.Go(func() { heard[i] = d.ask(ctx, m.Name) })
		if m.Appliance {
			appliances = append(appliances, m.Name)
		}
	}
	wg.Wait()
	found := Compare(heard, time.Now())
	for i := range found {
		found[i].NextSteps = health.AdaptForAppliances(found[i].NextSteps, appliances)
	}
	var reports []WitnessReport
	for i := range heard {
		if heard[i].Err == "" {
			reports = append(reports, heard[i].WitnessReport)
		}
	}
	if ctx.Err() == nil {
		d.found.Store(&found)
	}
	return reports, found
}

func (d *Detector) ask(ctx context.Context, name string) ReceivedReport {
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	h := ReceivedReport{WitnessReport: WitnessReport{Node: name}}
	before := time.Now()
	raw, err := d.Call(ctx, name, ReportMethod, nil)
	if err == nil {
		err = json.Unmarshal(raw, &h.WitnessReport)
	}
	if err != nil {
		h.Err = err.Error()
		return h
	}
	h.Node = name // whatever it says
	h.OffsetUncertainty = time.Since(before) / 2
	h.ClockOffset = h.Time.Sub(before.Add(h.OffsetUncertainty))
	return h
}

// report is what this witness says of itself. Whoever may read may ask for it, on
// all witnesses, as often as they like.
func (d *Detector) report(ctx context.Context) WitnessReport {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.made.IsZero() || time.Since(d.made) > freshFor {
		d.self = d.LocalReport()
		d.self.Sockets, d.self.Firewall = openSockets(), firewall(ctx)
		d.made = time.Now()
	}
	r := d.self
	r.Time = time.Now().UTC() // last, for the offset
	return r
}
