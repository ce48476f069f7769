//go:build integration

package cephfence

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/storage/cephlab"
)

// TestNoWriteAfterConfirmation is the acceptance test. Each run fences a client that writes to an
// RBD image on three OSDs, during one of the faults.
func TestNoWriteAfterConfirmation(t *testing.T) {
	f := newFixture(t, nil)
	seed := rand.Uint64()
	random := rand.New(rand.NewPCG(seed, 0))
	t.Logf("seed %d", seed)
	faults := []string{"none", "paused OSD", "client without monitors", "short entry", "OSD marked down"}
	runs := len(faults)
	if lab.IsFullRun() {
		runs = 50
	}
	counts := map[string]int{}
	for run := range runs {
		fault, id := faults[run%len(faults)], random.IntN(3)
		name := fmt.Sprint("osd.", id)
		t.Logf("run %d: %s (%s)", run+1, fault, name)
		osd := f.Process(name)
		resume := func() { osd.Signal(syscall.SIGCONT) }
		w := f.startWriter(t, "rbd")
		switch fault {
		case "paused OSD":
			osd.Signal(syscall.SIGSTOP)
			time.AfterFunc(time.Duration(2000+random.IntN(6000))*time.Millisecond, resume)
		case "client without monitors":
			f.lab.Cut(t, f.db, f.control)
		case "short entry":
			f.Ceph(t, "osd", "blocklist", "add", f.db.IP())
		case "OSD marked down":
			// The OSD resumes after the confirmation, with the old map and with queued writes.
			osd.Signal(syscall.SIGSTOP)
			f.Ceph(t, "osd", "down", name)
		}
		w.fenceAndVerify(t, func() {
			resume()
			f.lab.Heal(t, f.db)
			f.WaitOSDsUp(t, 3)
		})
		counts[fault]++
	}
	t.Logf("%d runs without a write after the confirmation: %v", runs, counts)
}

// TestCheckerDetectsWrites is the negative control. Ceph accepts the entry, which fences no client.
func TestCheckerDetectsWrites(t *testing.T) {
	f := newFixture(t, nil)
	f.CreateFS(t, "files")
	f.Ceph(t, "osd", "blocklist", "add", f.db.IP()+"/32")
	for _, kind := range []string{"rbd", "cephfs"} {
		w := f.startWriter(t, kind)
		err := w.checkFenced(t, func() { w.waitFor(t, "ok", time.Now()) })
		must.Equal(t, errors.Is(err, errAcknowledged) && errors.Is(err, errDataChanged), true, kind, err)
		w.Kill()
	}
}

// TestOSDWithoutTheMap isolates the host together with the only OSD of a pool. The writes that
// continue show that it would be wrong to trust the monitors, or only the OSDs that are up.
func TestOSDWithoutTheMap(t *testing.T) {
	f := newFixture(t, func(_ *fixture, o *cephlab.Options) { o.Config = "mon allow pool size one = true" })
	f.Ceph(t, "osd", "pool", "create", "single", "1")
	f.Ceph(t, "osd", "pool", "set", "single", "size", "1", "--yes-i-really-mean-it")
	f.Ceph(t, "osd", "set", "nodown")
	w := f.startWriter(t, "rados")
	var placement struct {
		PGID string
		Up   []int
	}
	must.NoError(t, json.Unmarshal([]byte(f.Ceph(t, "osd", "map", "single", "object", "-f", "json")), &placement))
	id := placement.Up[0]
	name := fmt.Sprint("osd.", id)
	others := append(slices.Delete(slices.Clone(f.osds), id, id+1), f.control)
	f.lab.Partition(t, []*lab.Host{f.db, f.osds[id]}, others)
	expectWrites := func() {
		now := time.Now()
		w.waitFor(t, "ok", now)
		must.Equal(t, w.checkAcknowledgments(now), errAcknowledged)
	}

	f.addEntries(t)
	expectUnconfirmed(t, f.config, name)
	expectWrites()

	f.Ceph(t, "osd", "down", name)
	expectUnconfirmed(t, f.config, "PG "+placement.PGID+" is not confirmed as peered")
	expectWrites()

	// A host that used only the replicated pool would be fenced now.
	f.config.Pools = "rbd"
	f.switchDevice(t, fencing.Off)
	f.config.Pools = ""

	f.lab.Heal(t, f.db)
	f.lab.Heal(t, f.osds[id])
	w.fenceAndVerify(t, func() {})
}

// TestWritesInFlight blocks the replication between two OSDs, which both receive the new map. The
// writes that they have accepted are acknowledged later, so the fence must not be confirmed before.
func TestWritesInFlight(t *testing.T) {
	f := newFixture(t, nil)
	f.Ceph(t, "osd", "set", "nodown")
	w := f.startWriter(t, "rbd")
	f.lab.Partition(t, f.osds[:1], f.osds[1:])
	f.WaitText(t, "waiting for sub ops", "tell", "osd.*", "dump_ops_in_flight")
	f.addEntries(t)
	expectUnconfirmed(t, f.config, "is still executing requests")
	epoch := time.Unix(0, 0)
	before := w.countSince("ok", epoch)
	f.lab.Heal(t, f.osds[0])
	lab.WaitFor(t, cephlab.Timeout, "a late acknowledgment", func() bool { return w.countSince("ok", epoch) > before })
	w.fenceAndVerify(t, func() {})
}

// TestCephFS fences a client that changes data and metadata, in every other run with a paused MDS.
func TestCephFS(t *testing.T) {
	f := newFixture(t, nil)
	f.CreateFS(t, "files")
	runs := 2
	if lab.IsFullRun() {
		runs = 6
	}
	for run := range runs {
		w := f.startWriter(t, "cephfs")
		if mds := f.Process("mds.control"); run%2 == 1 {
			mds.Signal(syscall.SIGSTOP)
			f.addEntries(t)
			expectUnconfirmed(t, f.config, "tell mds.")
			mds.Signal(syscall.SIGCONT)
		}
		w.fenceAndVerify(t, func() {})
	}
}

func TestIPv6(t *testing.T) {
	f := newFixture(t, func(_ *fixture, o *cephlab.Options) { o.IPv6 = true })
	w := f.startWriter(t, "rbd")
	incomplete := f.config
	incomplete.Addresses = f.db.IP()
	expectRefusal(t, incomplete, "connected from "+cephlab.IPv6(f.db))
	w.fenceAndVerify(t, func() {})
}

// TestHyperconvergedHost fences a host that also runs a monitor and an OSD, which keep working.
func TestHyperconvergedHost(t *testing.T) {
	f := newFixture(t, func(f *fixture, o *cephlab.Options) {
		o.Nodes[0].Monitor = true
		f.db = f.osds[0]
	})
	f.startWriter(t, "rbd").fenceAndVerify(t, func() {
		must.Get(f.Exec(t.Context(), "rados", "-p", "rbd", "bench", "1", "write", "-b", "4096", "-t", "1"))(t)
		f.WaitOSDsUp(t, 3)
	})

	// The driver refuses the address of an MDS, because the MDS fails when it is blocklisted.
	f.CreateFS(t, "files")
	f.startWriter(t, "cephfs")
	f.Ceph(t, "osd", "blocklist", "add", f.control.IP())
	lab.WaitText(t, cephlab.Timeout, func(context.Context) (string, error) {
		return f.Process("mds.control").Output(), nil
	}, "respawn")
}

// TestLateRemoval holds back a removal on its way to the helper, as a slow connection to an admin
// host would, until another witness has confirmed the fence.
func TestLateRemoval(t *testing.T) {
	f := newFixture(t, nil)
	w := f.startWriter(t, "rbd")
	f.addEntries(t)
	gate := filepath.Join(t.TempDir(), "gate")
	must.NoError(t, syscall.Mkfifo(gate, 0o600))
	slow := f.config
	slow.Addresses = f.db.IP()
	slow.Program = append([]string{"sh", "-c", `while read -r line; do
	case $line in *'"rm"'*) timeout 300 cat "$0";; esac
	printf '%s\n' "$line"
done | "$@"`, gate}, slow.Program...)
	must.Contain(t, fmt.Sprint(openDevice(t, slow).On(t.Context())), "blocklist rm", "timed out")
	w.fenceAndVerify(t, func() {
		must.NoError(t, must.Get(os.OpenFile(gate, os.O_WRONLY|syscall.O_NONBLOCK, 0))(t).Close())
		f.Ceph(t, "osd", "set", "noout") // The monitors commit any pending removal with this change.
		must.Contain(t, f.Ceph(t, "osd", "blocklist", "ls"), f.db.IP()+":0/0")
	})
}
