package leader

import (
	"context"
	"sync"

	"quorate/fencing"
	"quorate/witness"
)

// CheckDeclared asks fence devices as a configuration declares them, whether it holds or not. It changes nothing on them.
// Those that switch nothing by themselves are absent.
func (f *Fencer) CheckDeclared(ctx context.Context, cfg *witness.Config, names []string) map[string]DeviceCheck {
	cfg = cfg.Indexed()
	found := map[string]DeviceCheck{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	turn := make(chan struct{}, checkParallel)
	for _, name := range names {
		dev := f.open(cfg, name)
		if _, passive := dev.(fencing.Passive); passive {
			continue
		}
		wg.Go(func() {
			turn <- struct{}{}
			defer func() { <-turn }()
			state := fencing.Check(f.reach(ctx), fencing.Host{Name: name, Levels: []fencing.Level{{dev}}}, f.Timing)
			mu.Lock()
			defer mu.Unlock()
			found[name] = judged(cfg, witness.FenceStep{Device: name, Level: 1}, &state.Devices[0])
		})
	}
	wg.Wait()
	return found
}
