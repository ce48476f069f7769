package fence

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// blocklist is a storage fence device. The state PowerTransition stands for a missing entry.
type blocklist struct{ *bmc }

func (b blocklist) Read(ctx context.Context) (fencing.Reading, error) {
	r, err := b.bmc.Read(ctx)
	r.OffEvidence = fencing.EvidenceStorage
	r.LacksEntry = r.State == fencing.PowerTransition
	return r, err
}

func (blocklist) TimingOverrides() fencing.Timing {
	return fencing.Timing{ContactTimeout: 30 * time.Second}
}

// Check takes longer than CheckTiming.Timeout.
func (b blocklist) Check(ctx context.Context) (fencing.Readiness, error) {
	if !retry.Sleep(ctx, 20*time.Second) {
		return fencing.Readiness{}, ctx.Err()
	}
	return fencing.NewReadiness(b.Read(ctx))
}

// addCephDevice configures the storage fence device "ceph", and replaces the fence steps of the host h3.
func addCephDevice(t *testing.T, node *memlog.Node, steps ...host.FenceStep) {
	old := node.State().Config
	cfg := witness.Config{Devices: old.Devices, Hosts: slices.Clone(old.Hosts)}
	cfg.Clusters = slices.Clone(old.Clusters)
	cfg.Clusters[0].DataOnCeph = "f1"
	cfg.Devices = append(slices.Clone(cfg.Devices),
		host.Device{Name: "ceph", Driver: "ceph", Settings: map[string]string{"fsid": "f1"}})
	cfg.Hosts[2].Fence = steps
	node.Must(t, witness.Configure{Config: cfg})
}

func TestStorageFenceOfRunningHost(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
		addCephDevice(t, node, host.FenceStep{Level: 1, Device: "bmc"}, host.FenceStep{Level: 2, Device: "ceph"})
		power := &bmc{state: fencing.PowerOn, refusesCommands: true}
		ceph := blocklist{&bmc{state: fencing.PowerOn}}
		f := newSilentFencer(power)
		f.Liveness = &fakeHost{alive: func() bool { return true }}
		f.Drivers["ceph"] = func(map[string]string) (fencing.Device, error) { return ceph, nil }
		startLeaderLoop(t, node, f)
		startChecker(t, node, f)
		request := func(kind string, allowStorage bool) *host.HostState {
			node.Must(t, cluster.RequestCmd{Request: cluster.Request{
				Kind: kind, Host: "h3", By: "anna", Reason: "hangs", AllowStorage: allowStorage,
			}})
			time.Sleep(11 * time.Minute)
			return node.State().Host("h3")
		}

		request(cluster.RequestFenceOff, false)
		request(cluster.RequestReboot, false)
		must.Equal(t, ceph.receivedCommands(), "")
		must.Equal(t, node.State().DeviceTrust("h3", "ceph").ReportedOn, true)
		must.Equal(t, request(cluster.RequestFenceOff, true).IsStorageFenced(), true)
		must.Equal(t, request(cluster.RequestFenceOn, false).Blocklist, host.BlocklistConfirmed)
		must.Equal(t, ceph.receivedCommands(), "off")
		must.Equal(t, len(node.State().WrongDevices("h3")), 0)

		for _, state := range []fencing.PowerState{fencing.PowerOn, fencing.PowerTransition} {
			ceph.set(func(b *bmc) { b.state = state })
			time.Sleep(50 * time.Second)
			must.Equal(t, node.State().Host("h3").HasLostStorageFence(), true)
			must.Equal(t, request(cluster.RequestFenceOff, true).HasLostStorageFence(), false)
		}
		must.Equal(t, request(cluster.RequestUnblock, false).Fenced, false)
		must.Equal(t, ceph.receivedCommands(), "off on")
	})
}

// A witness must start to watch the blocklist even if it never saw the fencing action as pending,
// or was checking the host at that time. The delays cover more than one routine check.
func TestEarlyRemovalFromTheBlocklistIsNoticed(t *testing.T) {
	// The fencing falls between two ticks of the checker with the first delay, and at varying offsets later.
	for delay := time.Minute + 100*time.Millisecond; delay < 8*time.Minute; delay += 5100 * time.Millisecond {
		memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
			addCephDevice(t, node, host.FenceStep{Level: 1, Device: "ceph"})
			ceph := blocklist{&bmc{state: fencing.PowerOn}}
			f := newSilentFencer(&bmc{state: fencing.PowerOn})
			f.Drivers["ceph"] = func(map[string]string) (fencing.Device, error) { return ceph, nil }
			startLeaderLoop(t, node, f)
			startChecker(t, node, f)
			time.Sleep(delay)

			node.Must(t, cluster.RequestCmd{Request: cluster.Request{
				Kind: cluster.RequestFenceOff, Host: "h3", By: "anna", Reason: "hangs", AllowStorage: true,
			}})
			time.Sleep(25 * time.Second) // A check that was running has finished by then.
			must.Equal(t, node.State().Host("h3").IsStorageFenced(), true)

			ceph.set(func(b *bmc) { b.state = fencing.PowerOn })
			time.Sleep(50 * time.Second)
			if !node.State().Host("h3").HasLostStorageFence() {
				t.Errorf("the removal was not noticed for a host that was fenced after %v", delay)
			}
		})
	}
}

// An entry that a Ceph administrator has added is watched in the same way.
func TestManualBlocklistEntryIsWatched(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
		addCephDevice(t, node, host.FenceStep{Level: 1, Device: "ceph"})
		ceph := blocklist{&bmc{state: fencing.PowerOff}}
		f := newSilentFencer(&bmc{state: fencing.PowerOn})
		f.Drivers["ceph"] = func(map[string]string) (fencing.Device, error) { return ceph, nil }
		startChecker(t, node, f)
		time.Sleep(30 * time.Second)
		must.Equal(t, node.State().Host("h3").Blocklist, host.BlocklistUnconfirmed)

		ceph.set(func(b *bmc) { b.state = fencing.PowerOn })
		time.Sleep(50 * time.Second)
		must.Equal(t, node.State().Host("h3").Blocklist, host.BlocklistNone)
	})
}
