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

func TestStorageFenceOfRunningHost(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
		old := node.State().Config
		cfg := witness.Config{Devices: old.Devices, Hosts: slices.Clone(old.Hosts)}
		cfg.Clusters = slices.Clone(old.Clusters)
		cfg.Clusters[0].DataOnCeph = "f1"
		cfg.Devices = append(slices.Clone(cfg.Devices),
			host.Device{Name: "ceph", Driver: "ceph", Settings: map[string]string{"fsid": "f1"}})
		cfg.Hosts[2].Fence = append(slices.Clone(cfg.Hosts[2].Fence), host.FenceStep{Level: 2, Device: "ceph"})
		node.Must(t, witness.Configure{Config: cfg})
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
