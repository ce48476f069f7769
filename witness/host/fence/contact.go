package fence

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// This file lets the witnesses agree that a hypervisor is unreachable. When the power-off of a VM
// with a hypervisor level starts, every witness checks the VM's driver, and reports if it cannot
// reach the hypervisor.
//
// Invariant: a hypervisor is powered off only if every other available witness has made that report
// since the power-off was decided. Otherwise one witness with a broken network path would stop all
// guests, although another witness could stop only the VM. The witnesses take turns, so a witness that
// can reach the hypervisor soon gets an attempt.
//
// The executor must also be in contact with a majority of the witnesses. To an isolated executor,
// all other witnesses seem to be down, so it would not wait for any report.

const (
	// maxContactWait is how long the executor waits for the reports. Another witness starts its
	// check within 1 s, and needs about 5 s if its packets are dropped.
	maxContactWait      = 7 * time.Second
	contactPollInterval = 100 * time.Millisecond
)

// startContactChecks runs reportLostContact in the background, once for each pending power-off of a
// host with a hypervisor level.
func (c *Checker) startContactChecks(ctx context.Context, s *witness.State) {
	handled := c.lastActionIndex
	for _, action := range s.PendingActions() {
		c.lastActionIndex = max(c.lastActionIndex, action.Index)
		spec := s.Config.Host(action.Host)
		isNewPowerOff := action.Index > handled && action.Kind == cluster.ActionFenceOff
		if isNewPowerOff && spec != nil && spec.HasHypervisorLevel(s.Config) {
			c.wg.Go(func() { c.reportLostContact(ctx, s, spec) })
		}
	}
}

// reportLostContact checks the VM driver of a host, and reports if this witness cannot reach the
// VM's hypervisor. A report that is not committed only makes the current attempt fail.
func (c *Checker) reportLostContact(ctx context.Context, s *witness.State, spec *host.Host) {
	state := c.Fencer.queryPlatform(c.Fencer.restrictAddresses(ctx), s.Config, spec)
	// An error on another hypervisor can fail a check that has found the VM running.
	isLost := state.Error != "" && state.Readiness.Placement.Hypervisor == ""
	// If only another hypervisor is unreachable, the hypervisor of the VM has responded.
	if named := state.Readiness.UnreachableHypervisor; named != "" {
		isLost = strings.EqualFold(named, s.Host(spec.Name).Location.Hypervisor)
	}
	if isLost && ctx.Err() == nil {
		c.proposeObservations(ctx, []host.Observation{{
			Host:      spec.Name,
			Kind:      host.SignalFence,
			Device:    spec.VMDevice(s.Config).Name,
			Down:      true,
			NoContact: true,
			Detail:    state.Error,
		}})
	}
}

// awaitLostContacts repeats checkContactsLost until it succeeds, for at most maxContactWait.
func (g *hypervisorGuard) awaitLostContacts(ctx context.Context, hypervisor string) error {
	ctx, cancel := context.WithTimeout(ctx, maxContactWait)
	defer cancel()
	for {
		err := g.checkContactsLost(hypervisor)
		if err == nil || !retry.Sleep(ctx, contactPollInterval) {
			return err
		}
	}
}

// checkContactsLost returns an error unless this witness is in contact with a majority, and every
// other available witness has reported that it cannot reach the hypervisor either.
func (g *hypervisorGuard) checkContactsLost(hypervisor string) error {
	v := g.fencer.View()
	if len(v.Alive) <= len(v.Voters)/2 {
		return fmt.Errorf("it would power off hypervisor %s, which may still run other VMs. "+
			"Witness %s is cut off from the other witnesses, so it cannot confirm that the hypervisor is down",
			hypervisor, v.Self())
	}
	if contacts := v.Clusters().Hosts().PossibleHypervisorContacts(g.spec, g.action.Index); len(contacts) > 0 {
		return fmt.Errorf("powering off the whole hypervisor %s is a last resort. "+
			"Witness %s may still be able to reach the hypervisor and stop only the VM %s",
			hypervisor, strings.Join(contacts, " or "), g.spec.Name)
	}
	return nil
}
