package fence

import (
	"context"
	"fmt"
	"slices"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
)

// ReadHardware reads the power supplies and the storage of a machine through the named fence
// device. The caller must cancel ctx as soon as [MayNeedDevices] is true for any host of the device.
func (f *Fencer) ReadHardware(ctx context.Context, cfg *witness.Config, device string) (fencing.Hardware, error) {
	reader, ok := f.openDevice(cfg, device).(fencing.HardwareReader)
	if !ok {
		return fencing.Hardware{}, fmt.Errorf("fence device %s cannot be used. "+
			"Run `witnessctl fence status` to see why", device)
	}
	return reader.ReadHardware(f.restrictAddresses(ctx))
}

// MayNeedDevices reports whether a power action is pending for the named host, or may follow
// because a primary on the host seems to be down.
func MayNeedDevices(s *witness.State, host string) bool {
	isForHost := func(a *cluster.Action) bool { return a.Host == host }
	return needsWatch(s, host) || slices.ContainsFunc(s.PendingActions(), isForHost)
}
