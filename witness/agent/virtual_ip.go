package agent

import (
	"context"
	"log/slog"

	"github.com/quorate/quorate/witness/agent/vip"
)

// StartVirtualIPs manages the virtual IPs of a configuration until stop is called. leases is the
// result of [Open], or nil if the configuration has no leases. In that case, StartVirtualIPs first
// waits until no other agent uses the state directory.
func StartVirtualIPs(ctx context.Context, config *Config, leases *Agent, log *slog.Logger) (stop func(), err error) {
	options := vip.Options{
		Witnesses: config.Client,
		StateDir:  config.StateDir,
		Leases:    map[string]*vip.Lease{},
		Log:       log,
	}
	if leases != nil {
		for _, h := range leases.handlers {
			options.Leases[h.Name] = &h.virtualIPs
		}
	}
	if leases != nil || len(config.VirtualIPs) == 0 {
		return vip.Start(config.VirtualIPs, options)
	}
	lockFile, err := lockStateDir(ctx, config.StateDir, log)
	if err != nil {
		return nil, err
	}
	stopAddresses, err := vip.Start(config.VirtualIPs, options)
	if err != nil {
		_ = lockFile.Close()
		return nil, err
	}
	return func() {
		stopAddresses()
		_ = lockFile.Close()
	}, nil
}
