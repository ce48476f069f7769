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

// BenchRuns returns how many times a benchmark measures each side. It reads the number from
// QUORATE_BENCH_RUNS, and skips the test if that variable is not set.
func BenchRuns(t testing.TB) int {
	t.Helper()
	runs, err := strconv.Atoi(os.Getenv("QUORATE_BENCH_RUNS"))
	if err != nil || runs < 1 {
		t.Skip("a benchmark: set QUORATE_BENCH_RUNS to the number of runs, or call make bench")
	}
	return runs
}

// BenchPartEnabled reports whether the named part of a benchmark should run. All parts run, unless
// QUORATE_BENCH_PARTS contains a comma-separated list of names.
func BenchPartEnabled(name string) bool {
	parts := os.Getenv("QUORATE_BENCH_PARTS")
	return parts == "" || slices.Contains(strings.Split(parts, ","), name)
}

// BenchBaseline returns the commit whose witnesses replace the third-party program in a comparison,
// or "" if there is none.
func BenchBaseline() string { return os.Getenv("QUORATE_BENCH_AGAINST") }

// Percentile returns the p-th percentile of the values, for p from 0 to 100. It returns 0 if there
// are no values.
func Percentile[T ~int64 | ~float64](values []T, p float64) T {
	if len(values) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(values))[min(len(values)-1, int(p/100*float64(len(values))))]
}

// BenchSamples holds the measurements of one quantity. Index 0 is Quorate, and index 1 is the peer,
// which is the program that Quorate is compared with.
type BenchSamples [2][]time.Duration

// Publish publishes one [BenchResult] for each percentile, in milliseconds.
func (m *BenchSamples) Publish(t testing.TB, name, note string, percentiles ...float64) {
	t.Helper()
	for _, p := range percentiles {
		r := BenchResult{
			Name:         fmt.Sprintf("%s-p%g", name, p),
			Unit:         "ms",
			SampleCounts: [2]int{len(m[0]), len(m[1])},
			Note:         note,
		}
		if p == 100 {
			r.Name = name + "-max"
		}
		r.Ours, r.Peer = 1000*Percentile(m[0], p).Seconds(), 1000*Percentile(m[1], p).Seconds()
		r.Publish(t)
	}
}

// MedianResult returns a result that compares the medians of both sides, and also keeps every
// sample.
func MedianResult(name, unit, note string, ours, peer []float64) BenchResult {
	return BenchResult{
		Name: name, Unit: unit, Note: note, Ours: Percentile(ours, 50), Peer: Percentile(peer, 50),
		OursSamples: ours, PeerSamples: peer, SampleCounts: [2]int{len(ours), len(peer)},
	}
}

// BenchResult is one line of out/bench.jsonl.
type BenchResult struct {
	Name        string    `json:"name"`
	Unit        string    `json:"unit"`
	Ours        float64   `json:"ours"`
	Peer        float64   `json:"peer"`
	Ratio       float64   `json:"ratio,omitempty"` // Ratio defaults to Ours divided by Peer.
	OursSamples []float64 `json:"ours_each,omitempty"`
	PeerSamples []float64 `json:"peer_each,omitempty"`
	// Baseline is the commit that was used as the peer, if any.
	Baseline     string    `json:"against,omitempty"`
	SampleCounts [2]int    `json:"samples"` // SampleCounts has our count first, and then the peer's.
	Note         string    `json:"note"`
	Load         string    `json:"load"` // Load is the machine's load average over 1, 5 and 15 minutes.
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

// ProcValue returns the number that follows "name:" in /proc/<pid>/<file>.
func (p *Process) ProcValue(t testing.TB, file, name string) float64 {
	t.Helper()
	_, rest, _ := strings.Cut("\n"+ReadFile(t, "/proc", strconv.Itoa(p.PID), file), "\n"+name+":")
	var n float64
	if _, err := fmt.Sscan(rest, &n); err != nil {
		t.Fatalf("%s in /proc/%d/%s: %v", name, p.PID, file, err)
	}
	return n
}

// MemoryMiB returns a field of /proc/<pid>/status, such as VmRSS, in MiB.
func (p *Process) MemoryMiB(t testing.TB, field string) float64 {
	return p.ProcValue(t, "status", field) / 1024
}

// MaxMemoryMiB returns the largest [Process.MemoryMiB] among the nodes.
func (wc *WitnessCluster) MaxMemoryMiB(t testing.TB, field string) float64 {
	return slices.Max(Map(wc.Nodes, func(n *Node) float64 { return n.MemoryMiB(t, field) }))
}

// CountInLogs returns how often the text occurs in the logs of all nodes.
func (wc *WitnessCluster) CountInLogs(t testing.TB, text string) (count int) {
	t.Helper()
	for _, n := range wc.Nodes {
		count += strings.Count(ReadFile(t, n.LogPath), text)
	}
	return count
}

// CPUSeconds returns the user and system CPU time that the process has used, in seconds.
func (p *Process) CPUSeconds(t testing.TB) float64 {
	t.Helper()
	stat := ReadFile(t, "/proc", strconv.Itoa(p.PID), "stat")
	// According to proc(5), utime and stime are fields 14 and 15, in hundredths of a second. The
	// second field is in parentheses and may contain spaces.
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
