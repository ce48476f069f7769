//go:build integration

package alerts

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/alert"
)

func openWitnesses(t *testing.T) (*rig, []fault) {
	l := lab.Open(t)
	// The sample runs beside other laboratories, whose load must not cost these witnesses their quorum: they would say so.
	w := l.StartWitnesses(t, lab.WitnessOptions{Config: lab.SeparateSitesConfig + textutil.Either(full, "", "timing: {heartbeat: 2s}")})
	r := &rig{w, newPager(t, w, 1)}
	kill := func(nodes ...*lab.Node) (mend func()) {
		for _, n := range nodes {
			n.Kill()
		}
		return func() { r.Start(t, nodes...) }
	}
	// restart changes the data folder of a witness while that is stopped for a moment.
	restart := func(n *lab.Node, change func(data string) error) {
		n.Kill()
		must.NoError(t, change(filepath.Join(n.Dir, "data")))
		r.Start(t, n)
	}
	aside := func(data string) error { return os.Rename(data, data+".old") }
	back := func(data string) error { return errors.Join(os.RemoveAll(data), os.Rename(data+".old", data)) }
	return r, []fault{
		{name: "a witness is restarted", bring: func() func() {
			kill(r.WaitLeader(t))()
			return nil
		}},
		{name: "a follower is killed", kind: alert.WitnessDown, sample: true, bring: func() func() { return kill(r.follower(t)) }},
		{name: "the leader is killed", kind: alert.WitnessDown, bring: func() func() { return kill(r.WaitLeader(t)) }},
		{name: "the leader hangs", kind: alert.WitnessDown, bring: func() func() {
			n := r.WaitLeader(t)
			n.Signal(syscall.SIGSTOP)
			return func() { n.Signal(syscall.SIGCONT) }
		}},
		{name: "a witness is cut off from everybody", kind: alert.WitnessDown, bring: func() func() {
			n := r.follower(t)
			l.Isolate(t, n.Host)
			return func() { l.Heal(t, n.Host) }
		}},
		{name: "a witness is cut off from the others, and reaches the pager", kind: alert.WitnessDown, bring: func() func() {
			n := r.follower(t)
			l.Partition(t, []*lab.Host{n.Host}, lab.Map(r.Others(n), func(n *lab.Node) *lab.Host { return n.Host }))
			return func() { l.Heal(t, n.Host) }
		}},
		{name: "two witnesses are killed", kind: alert.NoQuorum, bring: func() func() { return kill(r.Others(r.follower(t))...) }},
		{name: "no witness reaches another", kind: alert.NoQuorum, bring: func() func() {
			l.Partition(t, r.Hosts()[:2], r.Hosts()[1:])
			return func() {
				l.Heal(t, r.Nodes[0].Host)
				l.Heal(t, r.Nodes[1].Host)
			}
		}},
		{name: "a witness starts without its disk", kind: alert.WitnessWiped, says: "mount", bring: func() func() {
			n := r.follower(t)
			restart(n, aside)
			return func() { restart(n, back) }
		}},
		{name: "a witness is rolled back", kind: alert.WitnessRolledBack, says: "rolled back", bring: func() func() {
			n := r.follower(t)
			restart(n, func(data string) error { return exec.Command("cp", "-a", data, data+".old").Run() })
			r.WaitUpToDate(t)
			l.Cut(t, n.Host, r.Others(r.WaitLeader(t))[1].Host) // else it has caught up in a second
			restart(n, back)
			return func() { l.Heal(t, n.Host) }
		}},
		{name: "the disk of a witness is full", kind: alert.WitnessDisk, says: "disk", bring: func() func() {
			n := r.follower(t)
			restart(n, func(data string) error { lab.MountSmallDisk(t, data); return nil })
			r.WaitUpToDate(t)
			ballast := filepath.Join(n.Dir, "data", "ballast")
			lab.FillDisk(t, ballast)
			return func() {
				if must.NoError(t, os.Remove(ballast)); n.Exited() {
					r.Start(t, n)
				}
			}
		}},
	}
}
