//go:build integration

package memory

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

const (
	// commitBeforeRouting is the last commit without service addresses.
	commitBeforeRouting = "a24660ff"
	// baselineVariable names a directory whose witnessd replaces that of the baseline commit.
	baselineVariable = "QUORATE_BASELINE_PROGRAMS"

	maxRatio = 1.05
	rounds   = 5
	idleTime = 10 * time.Second

	// witnessConfig opens the service ports that `witnessctl init` opens.
	witnessConfig = lab.SeparateSitesConfig + lab.EtcdConfig + lab.QnetdConfig + `dns: {listen: "$IP:53"}` + "\n"
)

// TestBenchIdleMemory compares the resident memory of three idle witnesses without routers with that
// of three witnesses from before routing existed. Each round starts both witness clusters again, in
// alternating order, and measures them at the same time.
func TestBenchIdleMemory(t *testing.T) {
	if !lab.IsFullRun() {
		t.Skip("a benchmark: set QUORATE_FULL=1")
	}
	baseline, origin := findBaseline(t)
	// If witness-bgp were missing, a witness that starts it without need would pass.
	programs := [2][]string{{lab.Build(t, "cmd/witnessd"), lab.Build(t, "cmd/witness-bgp")}, {baseline}}
	var resident, anonymous [2][]float64
	for round := range rounds {
		measured := t.Run(fmt.Sprint("round", round+1), func(t *testing.T) {
			l := lab.Open(t)
			var clusters [2]*lab.WitnessCluster
			for _, side := range []int{round % 2, 1 - round%2} {
				program := filepath.Join(copyPrograms(t, programs[side]), "witnessd")
				clusters[side] = l.StartWitnesses(t, lab.WitnessOptions{
					Config:        witnessConfig,
					NamePrefix:    []string{"w", "v"}[side],
					AddressOffset: 10 + 20*side,
					Prepare:       func(n *lab.Node) { n.Program = program },
				})
			}
			lab.Sleep(t, idleTime)
			for side, witnesses := range clusters {
				resident[side] = append(resident[side], meanMemoryMiB(t, witnesses, "VmRSS"))
				anonymous[side] = append(anonymous[side], meanMemoryMiB(t, witnesses, "RssAnon"))
			}
			t.Logf("ours: %.2f MiB, baseline: %.2f MiB", resident[0][round], resident[1][round])
		})
		if !measured {
			return
		}
	}
	note := "mean of three witnesses with their child processes, compared with " + origin
	// The anonymous memory excludes the pages of the program file. It helps to explain a difference.
	lab.MedianResult("routing-idle-anonymous", "MiB", "RssAnon, "+note, anonymous[0], anonymous[1]).Publish(t)
	result := lab.MedianResult("routing-idle-rss", "MiB", "VmRSS, "+note, resident[0], resident[1])
	result.Publish(t)
	if ratio := result.Ours / result.Peer; ratio > maxRatio {
		t.Errorf("an idle witness uses %.3f times the memory of %s, and the limit is %.2f", ratio, origin, maxRatio)
	}
}

// findBaseline returns the witnessd to compare with, and the directory or commit that it comes from.
func findBaseline(t *testing.T) (program, origin string) {
	t.Helper()
	if dir := os.Getenv(baselineVariable); dir != "" {
		program = filepath.Join(dir, "witnessd")
		if _, err := os.Stat(program); err != nil || !filepath.IsAbs(dir) {
			t.Fatalf("%s must be the absolute path of a directory that contains witnessd, but is %s",
				baselineVariable, dir)
		}
		return program, dir
	}
	commit := cmp.Or(lab.BenchBaseline(), commitBeforeRouting)
	out, err := exec.CommandContext(t.Context(), "git", "cat-file", "-e", commit+"^{commit}").CombinedOutput()
	if err != nil {
		t.Fatalf("the memory cannot be compared, because this checkout lacks the commit %s. "+
			"Run `git fetch --unshallow`, or set %s to a directory with the witnessd of that commit.\n%v: %s",
			commit, baselineVariable, err, out)
	}
	return lab.BuildAt(t, commit, "dev", "cmd/witnessd"), commit
}

// copyPrograms copies programs into a new directory, and returns that directory.
//
// Both sides must run from such copies. Most of the resident memory is pages of the program file, and
// the kernel maps more or fewer of them depending on how the file entered the page cache. The same
// witnessd had 36 MiB of them as a copy, 40 MiB as the linker's output, and 48 MiB when read from disk.
func copyPrograms(t *testing.T, programs []string) string {
	t.Helper()
	dir := t.TempDir()
	for _, program := range programs {
		if out, err := exec.CommandContext(t.Context(), "cp", program, dir).CombinedOutput(); err != nil {
			t.Fatalf("cannot copy %s: %v: %s", program, err, out)
		}
	}
	return dir
}

// meanMemoryMiB returns a field of /proc/PID/status for the average witness. It adds up all
// processes on the host of each witness, and so includes the child processes.
func meanMemoryMiB(t *testing.T, witnesses *lab.WitnessCluster, field string) float64 {
	t.Helper()
	var sum float64
	for _, node := range witnesses.Nodes {
		if node.Exited() {
			t.Fatalf("%s has exited", node.Name)
		}
		for _, pid := range must.Get(node.Host.PIDs())(t) {
			sum += (&lab.Process{PID: pid}).MemoryMiB(t, field)
		}
	}
	return sum / float64(len(witnesses.Nodes))
}
