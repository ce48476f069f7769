//go:build integration

package alerts

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/alert"
)

// setUpWitnesses starts a witness cluster, and returns the faults to inject into the witnesses
// themselves.
func setUpWitnesses(t *testing.T) (*testEnv, []fault) {
	l := lab.Open(t)
	config := lab.SeparateSitesConfig
	if !isFullRun {
		// The sample runs alongside other test environments. Their load must not cost these
		// witnesses their quorum, because that would raise an unexpected alert.
		config += "timing: {heartbeat: 2s}"
	}
	w := l.StartWitnesses(t, lab.WitnessOptions{Config: config})
	r := &testEnv{w, newPager(t, w, 1)}
	kill := func(nodes ...*lab.Node) (repair func()) {
		for _, n := range nodes {
			n.Kill()
		}
		return func() { r.Start(t, nodes...) }
	}
	// restart stops a witness, changes its data directory, and starts it again.
	restart := func(n *lab.Node, change func(data string) error) {
		n.Kill()
		must.NoError(t, change(filepath.Join(n.Dir, "data")))
		r.Start(t, n)
	}
	moveAside := func(data string) error { return os.Rename(data, data+".old") }
	restoreOld := func(data string) error { return errors.Join(os.RemoveAll(data), os.Rename(data+".old", data)) }
	return r, []fault{
		{name: "a witness is restarted", inject: func() func() {
			kill(r.WaitLeader(t))()
			return nil
		}},
		{
			name:     "a follower is killed",
			kind:     alert.WitnessDown,
			inSample: true,
			inject:   func() func() { return kill(r.pickFollower(t)) },
		},
		{name: "the leader is killed", kind: alert.WitnessDown, inject: func() func() { return kill(r.WaitLeader(t)) }},
		{name: "the leader hangs", kind: alert.WitnessDown, inject: func() func() {
			n := r.WaitLeader(t)
			n.Signal(syscall.SIGSTOP)
			return func() { n.Signal(syscall.SIGCONT) }
		}},
		{name: "a witness is isolated from all hosts", kind: alert.WitnessDown, inject: func() func() {
			n := r.pickFollower(t)
			l.Isolate(t, n.Host)
			return func() { l.Heal(t, n.Host) }
		}},
		{
			name: "a witness is cut off from the others, and reaches the pager",
			kind: alert.WitnessDown,
			inject: func() func() {
				n := r.pickFollower(t)
				l.Partition(t, []*lab.Host{n.Host}, lab.Map(r.Others(n), func(n *lab.Node) *lab.Host { return n.Host }))
				return func() { l.Heal(t, n.Host) }
			},
		},
		{
			name:   "two witnesses are killed",
			kind:   alert.NoQuorum,
			inject: func() func() { return kill(r.Others(r.pickFollower(t))...) },
		},
		{name: "no witness reaches another", kind: alert.NoQuorum, inject: func() func() {
			l.Partition(t, r.Hosts()[:2], r.Hosts()[1:])
			return func() {
				l.Heal(t, r.Nodes[0].Host)
				l.Heal(t, r.Nodes[1].Host)
			}
		}},
		{name: "a witness starts without its disk", kind: alert.WitnessWiped, wantText: "mount", inject: func() func() {
			n := r.pickFollower(t)
			restart(n, moveAside)
			return func() { restart(n, restoreOld) }
		}},
		{
			name:     "a witness is rolled back",
			kind:     alert.WitnessRolledBack,
			wantText: "rolled back",
			inject: func() func() {
				n := r.pickFollower(t)
				restart(n, func(data string) error { return exec.Command("cp", "-a", data, data+".old").Run() })
				r.WaitUpToDate(t)
				// Otherwise the witness catches up within a second.
				l.Cut(t, n.Host, r.Others(r.WaitLeader(t))[1].Host)
				restart(n, restoreOld)
				return func() { l.Heal(t, n.Host) }
			},
		},
		{name: "the disk of a witness is full", kind: alert.WitnessDisk, wantText: "disk", inject: func() func() {
			n := r.pickFollower(t)
			restart(n, func(data string) error { lab.MountSmallDisk(t, data); return nil })
			r.WaitUpToDate(t)
			ballast := filepath.Join(n.Dir, "data", "ballast")
			lab.FillDisk(t, ballast)
			return func() {
				must.NoError(t, os.Remove(ballast))
				if n.Exited() {
					r.Start(t, n)
				}
			}
		}},
	}
}
