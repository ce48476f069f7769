package fence

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// This file decides whether a VM may be fenced by powering off its whole hypervisor.
//
// Invariant: such a power-off confirms that the VM is off only if, after the hypervisor was read
// as off, the rest of the platform reports that the VM can run nowhere else. The stored location
// is never enough, because a VM that has migrated since the last check would keep running as a
// second primary.
//
// The remaining rules limit the damage to the other guests.

// These constants limit the search for hosts that have migrated to a hypervisor since their last
// check. Each query opens new connections, and can wait seconds for the hypervisor that is down. If
// hundreds started at once, sshd and libvirt would drop connections, and the witnesses could miss a
// sign of life.
const (
	maxMigrationChecks     = 64
	migrationCheckInterval = 50 * time.Millisecond
)

// withoutHypervisorLevels returns a copy of the host with only the devices that switch the host
// itself.
func withoutHypervisorLevels(cfg *witness.Config, spec *host.Host) *host.Host {
	out := *spec
	out.Fence = slices.DeleteFunc(slices.Clone(spec.Fence), func(step host.FenceStep) bool {
		return spec.LevelHypervisor(cfg, step.Level) != ""
	})
	return &out
}

// hypervisorGuard checks the hypervisor levels of one power-off.
type hypervisorGuard struct {
	fencer *Fencer
	config *witness.Config
	spec   *host.Host
	action *cluster.Action
	// isObsolete is set if a level was skipped because the host was confirmed off in another way.
	isObsolete bool
}

// powerOff runs the power-off of the host, and checks each hypervisor level before it is used.
func (g *hypervisorGuard) powerOff(ctx context.Context, opened fencing.Host) fencing.Result {
	opened.CheckLevel = g.checkLevel
	res := fencing.Off(ctx, opened, g.fencer.Timing)
	if g.isObsolete && res.Outcome != fencing.Confirmed {
		res.Reason = g.spec.Name + " has already been confirmed off in another way, so this attempt was abandoned"
	}
	return res
}

// checkLevel implements fencing.Host.CheckLevel.
func (g *hypervisorGuard) checkLevel(ctx context.Context, position int, isOff bool) error {
	level := g.spec.FenceLevels()[position-1]
	hypervisor := g.spec.LevelHypervisor(g.config, level)
	switch {
	case hypervisor == "":
		return nil
	case isOff:
		return g.checkOnlyOn(ctx, hypervisor)
	case g.fencer.View == nil || g.fencer.Liveness == nil:
		return errors.New("it would power off the whole hypervisor, which may still run other VMs")
	case g.fencer.View().State.LevelHasWrongDevice(g.spec.Name, level):
		return fmt.Errorf("a device at this level seems to control another machine, not hypervisor %s. "+
			"Check the device's address and wiring", hypervisor)
	}
	began := time.Now()
	if err := g.checkState(hypervisor); err != nil {
		return err
	}
	if err := g.checkOnlyOn(ctx, hypervisor); err != nil {
		return err
	}
	if err := g.awaitLostContacts(ctx, hypervisor); err != nil {
		return err
	}
	if err := g.checkGuestsSilent(ctx, hypervisor); err != nil {
		return err
	}
	// To an overloaded witness, a working hypervisor and its guests can seem to be down.
	if g.fencer.ShortageSince != nil {
		if shortage := g.fencer.ShortageSince(began); shortage != "" {
			return fmt.Errorf("it would stop every VM on the hypervisor. "+
				"This witness was too overloaded to check whether hypervisor %s is really down (%s)",
				hypervisor, shortage)
		}
	}
	if err := g.checkContactsLost(hypervisor); err != nil {
		return err
	}
	// The failover may have continued on other evidence in the meantime.
	return g.checkState(hypervisor)
}

// checkOnlyOn returns an error unless the platform reports now that the hypervisor is unreachable,
// and that the VM can run nowhere else.
func (g *hypervisorGuard) checkOnlyOn(ctx context.Context, hypervisor string) error {
	reported := g.fencer.queryPlatform(ctx, g.config, g.spec).Readiness.UnreachableHypervisor
	switch {
	case reported == "":
		return fmt.Errorf("the virtualization platform has not confirmed the failure of hypervisor %s. It must "+
			"report that the hypervisor is unreachable, and that VM %s cannot run elsewhere",
			hypervisor, g.spec.Name)
	case !strings.EqualFold(reported, hypervisor):
		return fmt.Errorf("the virtualization platform reports that the VM is on hypervisor %s, not %s",
			reported, hypervisor)
	}
	return nil
}

// checkState returns an error if the VM was not last seen on the hypervisor, or if the power-off is
// not needed, or would stop this witness or the witness quorum.
func (g *hypervisorGuard) checkState(hypervisor string) error {
	v := g.fencer.View()
	isReplaced, isAwaited := false, false
	for c := range v.State.MembersOnHost(g.spec.Name) {
		isReplaced = isReplaced || c.FormerPrimaryOn(g.spec.Name) != nil
		isAwaited = isAwaited || v.Clusters().FailoverNeedsPowerOff(c, g.spec.Name)
	}
	state := v.State.Host(g.spec.Name)
	lost := cluster.Failure{Witnesses: v.Clusters().WitnessesOn(hypervisor)}
	switch {
	// The platform cannot verify the ID of a VM on an unreachable hypervisor. The last check shows
	// that the settings name a VM that really ran there.
	case state.Location.Hypervisor != hypervisor:
		return fmt.Errorf("the last device check did not find %s on hypervisor %s, so that may be the wrong "+
			"hypervisor", g.spec.Name, hypervisor)
	case state.IsOff() && state.FencedIndex > g.action.Index:
		g.isObsolete = true
		return fmt.Errorf("%s was already confirmed off", g.spec.Name)
	case g.action.Request == 0 && isReplaced && !isAwaited:
		return fmt.Errorf("it would stop every VM on hypervisor %s, "+
			"and no failover depends on this power-off anymore", hypervisor)
	case v.State.Registry.WitnessLocation(v.Self()).Hypervisor == hypervisor:
		return fmt.Errorf("it would also stop witness %s, which runs on hypervisor %s", v.Self(), hypervisor)
	case lost.LosesQuorum(v.Presence):
		return fmt.Errorf("the witnesses would lose their quorum if hypervisor %s were powered off", hypervisor)
	}
	return nil
}

// checkGuestsSilent returns an error if the VM, or another configured host on its hypervisor, shows
// a sign of life. Only the management service of the hypervisor has failed then, and a power-off
// would stop hosts that work, perhaps including the successor.
func (g *hypervisorGuard) checkGuestsSilent(ctx context.Context, hypervisor string) error {
	s := g.fencer.View().State
	related, others := g.findPossibleGuests(s, hypervisor)
	errs := make([]error, len(related)+len(others))
	began := time.Now()
	var wg panics.Group
	for i, guest := range slices.Concat(related, others) {
		isRelated := i < len(related)
		if !isRelated && !retry.Sleep(ctx, migrationCheckInterval) {
			break
		}
		wg.Go(func() {
			sign := g.fencer.Liveness.SignOfLifeSince(ctx, guest.Name, began, longLivenessWindow)
			if sign != "" && (guest.Name == g.spec.Name || g.mayRunOn(ctx, s, guest, hypervisor, isRelated)) {
				errs[i] = fmt.Errorf("hypervisor %s still runs %s (%s)", hypervisor, guest.Name, sign)
			}
		})
	}
	wg.Wait()
	return cmp.Or(cmp.Or(errs...), context.Cause(ctx))
}

// findPossibleGuests returns the hosts that may run on the hypervisor. The related hosts are the VM,
// the other VMs of its clusters, and the hosts that were last seen on the hypervisor.
//
// The others have the same driver as the VM, and may have migrated there since their last check. At
// most maxMigrationChecks are returned, first those whose settings name the hypervisor or the same
// platform. Hosts with other settings are included too, because settings can name a server in
// different ways.
func (g *hypervisorGuard) findPossibleGuests(s *witness.State, hypervisor string) (related, others []*host.Host) {
	isMember := map[string]bool{g.spec.Name: true}
	for c := range s.MembersOnHost(g.spec.Name) {
		for _, m := range c.Spec.Members {
			isMember[m.Host] = s.IsVM(m.Host)
		}
	}
	own := g.spec.VMDevice(g.config)
	var unlikely []*host.Host
	for i := range s.Config.Hosts {
		h := &s.Config.Hosts[i]
		switch device := h.VMDevice(s.Config); {
		case isMember[h.Name] || isSameHostName(s.HostLocation(h.Name).Hypervisor, hypervisor):
			related = append(related, h)
		case device == nil || device.Driver != own.Driver:
		case device.Settings["url"] == own.Settings["url"] || device.HasURLWithHost(hypervisor):
			others = append(others, h)
		default:
			unlikely = append(unlikely, h)
		}
	}
	others = append(others, unlikely...)
	return related, others[:min(len(others), maxMigrationChecks)]
}

// mayRunOn reports whether a host may run on the hypervisor, according to its platform or else to
// its stored location.
func (g *hypervisorGuard) mayRunOn(
	ctx context.Context, s *witness.State, guest *host.Host, hypervisor string, isRelated bool,
) bool {
	now := g.fencer.queryPlatform(ctx, s.Config, guest).Readiness
	stored := s.HostLocation(guest.Name).Hypervisor
	// An unreachable libvirt daemon is known only by its address, so an unexpected name may be
	// another name of the same hypervisor. That is assumed only for a related host. Otherwise any
	// unreachable hypervisor in the configuration could block this failover.
	isUnexpected := now.UnreachableHypervisor != "" && !isSameHostName(now.UnreachableHypervisor, stored)
	if isUnexpected && isRelated {
		return true
	}
	return isSameHostName(cmp.Or(now.Placement.Hypervisor, now.UnreachableHypervisor, stored), hypervisor)
}

// queryPlatform checks the VM driver of a host. The Readiness is zero if the host has none.
func (f *Fencer) queryPlatform(ctx context.Context, cfg *witness.Config, spec *host.Host) fencing.DeviceState {
	device := spec.VMDevice(cfg)
	if device == nil {
		return fencing.DeviceState{Readiness: &fencing.Readiness{}}
	}
	opened := fencing.Host{Name: spec.Name, Levels: []fencing.Level{{f.openDevice(cfg, device.Name)}}}
	return fencing.Check(ctx, opened, f.Timing).Devices[0]
}
