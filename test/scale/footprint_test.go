//go:build integration

package scale

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// baselineCommit is the last build before the work on the footprint.
const baselineCommit = "07f2671c"

// footprintRow is one row of the footprint table.
type footprintRow struct {
	name, title string
	target      float64 // target is the highest acceptable ratio.
}

var footprintRows = []footprintRow{
	{"idle-cpu", "CPU when idle", 0.7},
	{"idle-memory", "Resident memory when idle", 1},
	{"idle-traffic", "Traffic between sites when idle", 0.5},
	{"memory-10000", "Memory with 10,000 clusters", 1},
	{"cpu-1000", "CPU with 1,000 active clusters", 0.6},
	{"change-cpu-10000", "CPU for one change of primary, at 10,000 clusters", 2},
	{"distant-write", "Write through the most distant witness", 1},
	{"mass-failure", "900 of 3,000 primaries lost (compared with the baseline)", 0.4},
}

// footprint holds the results of one benchmark run, by name.
type footprint map[string]lab.BenchResult

// publish prints and keeps the medians of one measurement. Index 0 of samples is Quorate.
func (f footprint) publish(t *testing.T, name, unit string, samples [2][]float64) {
	if len(samples[0]) == 0 || len(samples[1]) == 0 {
		t.Errorf("%s was not measured on both sides, because the clusters did not start in time", name)
		return
	}
	f[name] = lab.MedianResult("footprint-"+name, unit, "", samples[0], samples[1])
	f[name].Publish(t)
}

// TestBuildPeers compiles the programs that the benchmarks compare Quorate with. It runs first,
// because the benchmarks have no network access.
func TestBuildPeers(t *testing.T) {
	if !*growthEnabled {
		t.Skip("only test/scale/run.sh needs these programs")
	}
	lab.Build(t, "cmd/witnessd")
	lab.Build(t, "cmd/witnessctl")
	lab.BuildNewestEtcd(t)
	lab.WithCommit(t, baselineCommit)
}

// TestBenchFootprint compares three witnesses with three members of the newest etcd. It prints the
// table of docs/dev/benchmarks.md, and draws it in out/footprint.svg.
func TestBenchFootprint(t *testing.T) {
	requireOwnNetwork(t)
	lab.BenchRuns(t)
	results := footprint{}
	for _, part := range []struct {
		name    string
		measure func(*testing.T)
	}{
		{"idle", results.measureIdle},
		{"wan", results.measureDistantWrite},
		{"active", results.measureActive},
		{"large", results.measureLarge},
		{"mass-failure", results.measureMassFailure},
		{"smaller-failure", results.measureSmallerFailure},
	} {
		if lab.BenchPartEnabled("footprint") || lab.BenchPartEnabled("footprint-"+part.name) {
			t.Run(part.name, part.measure)
		}
	}
	if len(results) > 0 {
		fmt.Print(results.renderTable())
		lab.WriteFile(t, lab.ModuleRoot(t), "out/footprint.svg", results.renderChart())
	}
}

// measureIdle measures a new installation from `witnessctl init`, and etcd with TLS between its
// members. Both run at the same time.
func (f footprint) measureIdle(t *testing.T) {
	const window = 20 * time.Second
	sides := [2]*lab.WitnessCluster{
		lab.Open(t, "ours").InitWitnesses(t, lab.WitnessOptions{}),
		lab.Open(t, "etcd").StartEtcdWith(t, newestEtcd(t, true)),
	}
	lab.Sleep(t, time.Minute) // The work of starting a cluster is not part of the measurement.
	var cpu, traffic, memory, anonymous [2][]float64
	for range lab.BenchRuns(t) {
		var cpuBefore, sentBefore [2]float64
		for i, side := range sides {
			cpuBefore[i] = cpuMilliseconds(t, side)
			sentBefore[i] = sentBytes(t, side)
		}
		lab.Sleep(t, window)
		for i, side := range sides {
			cpu[i] = append(cpu[i], (cpuMilliseconds(t, side)-cpuBefore[i])/window.Seconds())
			traffic[i] = append(traffic[i], (sentBytes(t, side)-sentBefore[i])/1000/window.Seconds())
			memory[i] = append(memory[i], side.MaxMemoryMiB(t, "VmRSS"))
			anonymous[i] = append(anonymous[i], side.MaxMemoryMiB(t, "RssAnon"))
		}
	}
	f.publish(t, "idle-cpu", "ms/s", cpu)
	f.publish(t, "idle-traffic", "kB/s", traffic)
	f.publish(t, "idle-memory", "MiB", memory)
	f.publish(t, "idle-anonymous-memory", "MiB", anonymous)
}

// cpuMilliseconds returns the CPU time of all nodes. It reads the scheduler's statistics, because
// the 10 ms units of /proc/PID/stat are too coarse for an idle process.
func cpuMilliseconds(t *testing.T, cluster *lab.WitnessCluster) (total float64) {
	for _, n := range cluster.Nodes {
		for _, path := range must.Get(filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", n.PID)))(t) {
			if raw, err := os.ReadFile(path); err == nil { // The thread may have ended.
				total += must.Get(strconv.ParseFloat(strings.Fields(string(raw))[0], 64))(t) / 1e6
			}
		}
	}
	return total
}

// sentBytes returns how many bytes the hosts of all nodes have sent, including Ethernet headers.
func sentBytes(t *testing.T, cluster *lab.WitnessCluster) (total float64) {
	const sentColumn = 8 // See /proc/net/dev in proc(5).
	for _, n := range cluster.Nodes {
		_, counters, _ := strings.Cut(lab.ReadFile(t, fmt.Sprintf("/proc/%d/net/dev", n.PID)), "eth0:")
		total += must.Get(strconv.ParseFloat(strings.Fields(counters)[sentColumn], 64))(t)
	}
	return total
}

func (f footprint) measureActive(t *testing.T) {
	samples := alternate(t, systemEtcd, 1000, measureSteadyLoad)
	f.publish(t, "cpu-1000", "cores", samples["processor cores"])
	f.publish(t, "loop-p50-1000", "ms", samples["turn-p50 ms"])
	f.publish(t, "renewal-p99-1000", "ms", samples["renewal-p99 ms"])
}

func (f footprint) measureLarge(t *testing.T) {
	samples := alternate(t, systemEtcd, 10_000, measureIdleClusters)
	f.publish(t, "memory-10000", "MiB", samples["memory MiB"])
	f.publish(t, "change-cpu-10000", "ms", samples["change-processor ms"])
	f.publish(t, "change-background-cpu-10000", "ms", samples["change-background ms"])
}

func (f footprint) measureMassFailure(t *testing.T) {
	f.measureSiteFailure(t, "mass-failure", 3000)
}

// measureSmallerFailure repeats the mass failure with 1,000 clusters, which do not saturate two CPU
// cores before the failure.
func (f footprint) measureSmallerFailure(t *testing.T) {
	f.measureSiteFailure(t, "mass-failure-1000", 1000)
}

// measureSiteFailure publishes the time until all failovers are decided. It fails the test instead
// if the median of either side is a run that timed out.
func (f footprint) measureSiteFailure(t *testing.T, name string, clusters int) {
	const key = "site-decided s"
	samples := alternate(t, systemBaseline, clusters, measureActiveClusters)[key]
	if isLowerBound(key, max(lab.Percentile(samples[0], 50), lab.Percentile(samples[1], 50))) {
		t.Errorf("%s was not measured, because the decisions took longer than %s", name, decisionTimeout)
		return
	}
	f.publish(t, name, "s", samples)
}

// alternate runs a scenario on Quorate and on the peer in turn, and returns the samples of each
// measurement.
func alternate(
	t *testing.T, peer system, clusters int, scenario func(*benchCluster, int) measurements,
) map[string][2][]float64 {
	samples := map[string][2][]float64{}
	for range lab.BenchRuns(t) {
		for i, side := range []system{systemQuorate, peer} {
			t.Run(string(side), func(t *testing.T) {
				results := scenario(newBenchCluster(t, side, clusters), clusters)
				t.Log(results)
				for key, value := range results {
					both := samples[key]
					both[i] = append(both[i], value)
					samples[key] = both
				}
			})
		}
	}
	return samples
}

// ratio returns Quorate's figure divided by that of the peer, or false if either is missing.
func (f footprint) ratio(name string) (float64, bool) {
	r := f[name]
	return r.Ours / r.Peer, r.SampleCounts[0] > 0 && r.Peer > 0
}

func (f footprint) renderTable() string {
	var table strings.Builder
	table.WriteString("| Measurement | Quorate | Peer | Ratio | Target |\n|---|---|---|---|---|\n")
	for _, row := range footprintRows {
		ratio, measured := f.ratio(row.name)
		if !measured {
			fmt.Fprintf(&table, "| %s | | | Not measured | %.1f |\n", row.title, row.target)
			continue
		}
		cell := fmt.Sprintf("%.2f", ratio)
		if ratio > row.target {
			cell = "**" + cell + " (missed)**"
		}
		r := f[row.name]
		fmt.Fprintf(&table, "| %s | %.3g %s | %.3g %s | %s | %.1f |\n",
			row.title, r.Ours, r.Unit, r.Peer, r.Unit, cell, row.target)
	}
	return table.String()
}

// renderChart returns an SVG image with one bar for each ratio, and a mark at its target.
func (f footprint) renderChart() string {
	const left, unitWidth, longestBar = 360, 130, 2.5
	var svg strings.Builder
	add := func(format string, args ...any) { fmt.Fprintf(&svg, format+"\n", args...) }
	add(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 800 290" font-family="sans-serif" font-size="12">`)
	add(`<rect width="800" height="290" fill="white"/><text x="400" y="22" text-anchor="middle" font-weight="bold">`+
		`Quorate divided by etcd %s. Lower is better, and the black marks are the targets.</text>`,
		lab.NewestEtcdVersion)
	for i, row := range footprintRows {
		y := 45 + 30*i
		add(`<text x="%d" y="%d" text-anchor="end">%s</text>`, left-10, y+13, row.title)
		label := "not measured"
		if ratio, measured := f.ratio(row.name); measured {
			color := "#0b63b6"
			label = fmt.Sprintf("%.2f", ratio)
			if ratio > row.target {
				color = "#b4520a"
				label += " (missed)"
			}
			add(`<rect x="%d" y="%d" width="%.0f" height="18" fill=%q/>`,
				left, y, unitWidth*min(ratio, longestBar), color)
		}
		add(`<path d="M%.0f %dv24" stroke="black" stroke-width="2"/>`, left+unitWidth*row.target, y-3)
		add(`<text x="700" y="%d">%s</text>`, y+13, label)
	}
	add(`</svg>`)
	return svg.String()
}
