package lab

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

// BenchRuns says how often a benchmark measures each side, and skips it unless QUORATE_BENCH_RUNS is set.
func BenchRuns(t testing.TB) int {
	t.Helper()
	runs, err := strconv.Atoi(os.Getenv("QUORATE_BENCH_RUNS"))
	if err != nil || runs < 1 {
		t.Skip("a benchmark: set QUORATE_BENCH_RUNS to the number of runs, or call make bench")
	}
	return runs
}

// BenchPartEnabled says whether a part of a benchmark is wanted: all are, unless QUORATE_BENCH_PARTS has names, separated by commas.
func BenchPartEnabled(name string) bool {
	parts := os.Getenv("QUORATE_BENCH_PARTS")
	return parts == "" || slices.Contains(strings.Split(parts, ","), name)
}

// BenchBaseline is the commit whose witnesses take the place of the peer, or "".
func BenchBaseline() string { return os.Getenv("QUORATE_BENCH_AGAINST") }

// Percentile of some values; 0 of none.
func Percentile[T ~int64 | ~float64](values []T, p float64) T {
	if len(values) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(values))[min(len(values)-1, int(p/100*float64(len(values))))]
}

// BenchSamples are the measurements of one kind on both sides: ours, peer.
type BenchSamples [2][]time.Duration

// Publish publishes percentiles, in milliseconds.
func (m *BenchSamples) Publish(t testing.TB, name, note string, percentiles ...float64) {
	t.Helper()
	for _, p := range percentiles {
		r := BenchResult{Name: fmt.Sprintf("%s-p%g", name, p), Unit: "ms", SampleCounts: [2]int{len(m[0]), len(m[1])}, Note: note}
		if p == 100 {
			r.Name = name + "-max"
		}
		r.Ours, r.Peer = 1000*Percentile(m[0], p).Seconds(), 1000*Percentile(m[1], p).Seconds()
		r.Publish(t)
	}
}

// MedianResult is the result of a few values on each side, all of which are kept.
func MedianResult(name, unit, note string, ours, peer []float64) BenchResult {
	return BenchResult{
		Name: name, Unit: unit, Note: note, Ours: Percentile(ours, 50), Peer: Percentile(peer, 50),
		OursSamples: ours, PeerSamples: peer, SampleCounts: [2]int{len(ours), len(peer)},
	}
}

// BenchResult is one line of out/bench.jsonl.
type BenchResult struct {
	Name         string    `json:"name"`
	Unit         string    `json:"unit"`
	Ours         float64   `json:"ours"`
	Peer         float64   `json:"peer"`
	Ratio        float64   `json:"ratio,omitempty"` // ours by peer, unless it is given
	OursSamples  []float64 `json:"ours_each,omitempty"`
	PeerSamples  []float64 `json:"peer_each,omitempty"`
	Baseline     string    `json:"against,omitempty"` // the commit that was the peer
	SampleCounts [2]int    `json:"samples"`           // ours, peer
	Note         string    `json:"note"`
	Load         string    `json:"load"` // of the machine, 1, 5 and 15 minutes
	At           time.Time `json:"at"`
}

// Publish prints the result and appends it to out/bench.jsonl.
func (r BenchResult) Publish(t testing.TB) {
	t.Helper()
	r.At, r.Baseline = time.Now().UTC(), BenchBaseline()
	if load, err := os.ReadFile("/proc/loadavg"); err == nil {
		r.Load = strings.Join(strings.Fields(string(load))[:3], " ")
	}
	ratio := "-"
	if r.Peer > 0 {
		r.Ratio = cmp.Or(r.Ratio, r.Ours/r.Peer)
		ratio = fmt.Sprintf("%.3f", r.Ratio)
	}
	fmt.Printf("%s ours=%.2f%s peer=%.2f%s ratio=%s\n", r.Name, r.Ours, r.Unit, r.Peer, r.Unit, ratio)
	out := filepath.Join(ModuleRoot(t), "out")
	must.NoError(t, os.MkdirAll(out, 0o755))
	f := must.Get(os.OpenFile(filepath.Join(out, "bench.jsonl"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644))(t)
	must.NoError(t, errors.Join(json.NewEncoder(f).Encode(r), f.Close()))
}

// ProcValue returns a number from a file of the process in /proc that has lines "name: number".
func (p *Process) ProcValue(t testing.TB, file, name string) float64 {
	t.Helper()
	_, rest, _ := strings.Cut("\n"+ReadFile(t, "/proc", strconv.Itoa(p.PID), file), "\n"+name+":")
	var n float64
	if _, err := fmt.Sscan(rest, &n); err != nil {
		t.Fatalf("%s in /proc/%d/%s: %v", name, p.PID, file, err)
	}
	return n
}

// MemoryMiB is a field of its status, such as VmRSS, in MiB.
func (p *Process) MemoryMiB(t testing.TB, field string) float64 {
	return p.ProcValue(t, "status", field) / 1024
}

// MaxMemoryMiB is that of the largest.
func (tr *WitnessCluster) MaxMemoryMiB(t testing.TB, field string) float64 {
	return slices.Max(Map(tr.Nodes, func(n *Node) float64 { return n.MemoryMiB(t, field) }))
}

// CPUSeconds is the processor time that the process has used, in seconds.
func (p *Process) CPUSeconds(t testing.TB) float64 {
	t.Helper()
	stat := ReadFile(t, "/proc", strconv.Itoa(p.PID), "stat")
	// proc(5): utime and stime are fields 14 and 15, in hundredths of a second; the
	// second field is in brackets and may hold spaces.
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
	var ticks float64
	for _, f := range fields[11:13] {
		n := must.Get(strconv.ParseFloat(f, 64))(t)
		ticks += n
	}
	return ticks / 100
}

// IsFullRun reports whether the long tests run too, and with all their repetitions.
func IsFullRun() bool { return os.Getenv("QUORATE_FULL") == "1" }
