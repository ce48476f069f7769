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
	// detectInterval is the regular interval between comparisons.
	detectInterval = time.Minute
	// recheckInterval is how soon a witness that has come back stops being reported as unreachable.
	recheckInterval = 5 * time.Second
	// fetchTimeout limits the request for the report of one witness.
	fetchTimeout = 3 * time.Second
	// reportCacheTTL is how long the local report is reused, because creating it runs a program.
	reportCacheTTL = time.Second
)

// ReportMethod is the name of the RPC between witnesses that [Detector.HandleReport] serves.
const ReportMethod = "drift.report"

// Peer describes a witness as this witness sees it.
type Peer struct {
	Name        string
	LastContact time.Time
	Appliance   bool // An operator cannot log in to an appliance.
}

// Detector periodically collects the reports of all witnesses and compares them.
type Detector struct {
	// Call sends an RPC to the named witness.
	Call  func(ctx context.Context, node, method string, req []byte) ([]byte, error)
	Peers func() []Peer // Peers returns all witnesses, including this one.
	// LocalReport returns the report of this witness. The detector adds the sockets, firewall and
	// time.
	LocalReport func() WitnessReport

	lastDifferences atomic.Pointer[[]Difference]
	mu              sync.Mutex
	cachedReport    WitnessReport // The last report of this witness.
	cachedAt        time.Time     // When cachedReport was created.
}

// HandleReport serves [ReportMethod]. It returns the report of this witness as JSON.
func (d *Detector) HandleReport(ctx context.Context, _ string, _ []byte) ([]byte, error) {
	return json.Marshal(d.currentReport(ctx))
}

// Run compares the witnesses once a minute, and sooner when an unreachable witness has come back.
// It returns nil when ctx is done.
func (d *Detector) Run(ctx context.Context) error {
	tick := time.NewTicker(recheckInterval)
	defer tick.Stop()
	for last := time.Now(); ; {
		select {
		case now := <-tick.C:
			if now.Sub(last) >= detectInterval || d.hasPeerReturned() {
				last = now
				d.Detect(ctx)
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// hasPeerReturned reports whether there was recent contact with a witness that sent no report in
// the last comparison.
func (d *Detector) hasPeerReturned() bool {
	for _, diff := range d.LastDifferences() {
		if diff.ID != IDUnreachable {
			continue
		}
		for _, peer := range d.Peers() {
			if slices.Contains(diff.Witnesses, peer.Name) && time.Since(peer.LastContact) < recheckInterval {
				return true
			}
		}
	}
	return false
}

// LastDifferences returns the result of the last comparison, or nil before the first one.
func (d *Detector) LastDifferences() []Difference {
	if f := d.lastDifferences.Load(); f != nil {
		return *f
	}
	return nil
}

// Detect fetches the reports of all witnesses in parallel, and returns the received reports and
// their differences. It saves the differences for [Detector.LastDifferences], unless ctx is done.
func (d *Detector) Detect(ctx context.Context) ([]WitnessReport, []Difference) {
	peers := d.Peers()
	received := make([]ReceivedReport, len(peers))
	var appliances []string
	var wg panics.Group
	for i, m := range peers {
		wg.Go(func() { received[i] = d.fetchReport(ctx, m.Name) })
		if m.Appliance {
			appliances = append(appliances, m.Name)
		}
	}
	wg.Wait()
	found := Compare(received, time.Now())
	for i := range found {
		found[i].NextSteps = health.AdaptForAppliances(found[i].NextSteps, appliances)
	}
	var reports []WitnessReport
	for i := range received {
		if received[i].Err == "" {
			reports = append(reports, received[i].WitnessReport)
		}
	}
	if ctx.Err() == nil {
		d.lastDifferences.Store(&found)
	}
	return reports, found
}

// fetchReport requests the report of the named witness, and estimates its clock offset on the
// assumption that the report was created halfway through the round trip. A failure is returned in
// the field Err.
func (d *Detector) fetchReport(ctx context.Context, name string) ReceivedReport {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	received := ReceivedReport{WitnessReport: WitnessReport{Node: name}}
	before := time.Now()
	raw, err := d.Call(ctx, name, ReportMethod, nil)
	if err == nil {
		err = json.Unmarshal(raw, &received.WitnessReport)
	}
	if err != nil {
		received.Err = err.Error()
		return received
	}
	received.Node = name // The name in the report is not trusted.
	received.OffsetUncertainty = time.Since(before) / 2
	received.ClockOffset = received.Time.Sub(before.Add(received.OffsetUncertainty))
	return received
}

// currentReport returns the report of this witness with the current time. The rest of the report is
// cached, because any user with read permission can request it from all witnesses at any rate.
func (d *Detector) currentReport(ctx context.Context) WitnessReport {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.cachedAt.IsZero() || time.Since(d.cachedAt) > reportCacheTTL {
		d.cachedReport = d.LocalReport()
		d.cachedReport.Sockets = listOpenPorts()
		d.cachedReport.Firewall = firewallFingerprint(ctx)
		d.cachedAt = time.Now()
	}
	r := d.cachedReport
	r.Time = time.Now().UTC() // The time is set last, so that the clock offset is accurate.
	return r
}
