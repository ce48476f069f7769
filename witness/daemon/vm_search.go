package daemon

import (
	"context"
	"fmt"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/witness/host/drivers"
)

// vmSearchTimeout limits one search. A driver may have to query each VM of its platform.
const vmSearchTimeout = 30 * time.Second

// searchVMs searches a platform for virtual machines, under the address rules of fence devices. It
// never decrypts a setting, so that a caller cannot send a stored secret to another address.
func (p *components) searchVMs(
	ctx context.Context, driver string, settings map[string]string, query fencing.VMQuery,
) ([]fencing.VM, error) {
	finder, err := drivers.OpenFinder(driver, settings)
	if err != nil {
		return nil, err
	}
	if !p.fencer.AllowLocal {
		ctx = fencing.WithRemoteOnly(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, vmSearchTimeout)
	defer cancel()
	found, err := finder.FindVMs(ctx, query)
	if err != nil && ctx.Err() != nil {
		return nil, fmt.Errorf("the search for VMs did not finish within %v. Check that this witness can reach the "+
			"hypervisor or cloud API.\n"+
			"Cause: %w", vmSearchTimeout, err)
	}
	return found, err
}
