package httpapi

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/hardware"
)

type listHardwareInput struct {
	Pagination
	ReadInput
}

// listHostHardware returns a page of the hosts that the caller may read, with their hardware health
// but without their parts.
func (a *API) listHostHardware(
	ctx context.Context, s *witness.State, in *listHardwareInput,
) (api.HardwareHealthBody, error) {
	canRead := a.newReadFilter(ctx, s)
	var names []string
	for i := range s.Config.Hosts {
		if name := s.Config.Hosts[i].Name; canRead("", name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	out := api.HardwareHealthBody{
		Interval: api.Duration(s.Config.HardwareHealth.EffectiveInterval()),
		Hosts:    []api.HostHardware{},
	}
	names, out.Pagination = paginate(names, in.Pagination, 0, func(name string) string { return name })
	for _, name := range names {
		health := a.opts.HostHardware(s, name)
		health.Power.Parts = nil
		health.Storage.Parts = nil
		out.Hosts = append(out.Hosts, health)
	}
	return out, nil
}

type hostHardwareInput struct {
	Host string `path:"host" maxLength:"63" doc:"name of the host"`
	ReadInput
}

func (in *hostHardwareInput) accessTarget(*witness.State) access.Target {
	return access.Target{Host: in.Host}
}

// getHostHardware returns the hardware health of one host, with all its parts.
func (a *API) getHostHardware(
	_ context.Context, s *witness.State, in *hostHardwareInput,
) (api.HostHardwareBody, error) {
	if s.HostSpec(in.Host) == nil {
		return api.HostHardwareBody{}, errorf(entry.CodeNotFound,
			"host %q does not exist. List the hosts with `witnessctl hardware health`", in.Host)
	}
	return api.HostHardwareBody{Hardware: a.opts.HostHardware(s, in.Host)}, nil
}

type listContractsInput struct {
	WithinDays int `query:"within_days" minimum:"1" maximum:"65535" doc:"return only the contracts that have expired or will expire within this number of days. The renewal cost totals then cover exactly these contracts"`
	ReadInput
}

// listContracts returns the contracts by their end date, and the cost of those that are due.
func listContracts(_ context.Context, s *witness.State, in *listContractsInput) (api.ContractsBody, error) {
	contracts := hardware.Lifecycle(s.Config.Contracts, time.Now())
	if in.WithinDays > 0 {
		contracts = slices.DeleteFunc(contracts, func(c api.ContractStatus) bool { return c.DaysLeft > in.WithinDays })
		return api.ContractsBody{Contracts: contracts, Due: hardware.SumCosts(contracts)}, nil
	}
	due := slices.DeleteFunc(slices.Clone(contracts), func(c api.ContractStatus) bool {
		return c.Status == api.ContractActive
	})
	return api.ContractsBody{Contracts: contracts, Due: hardware.SumCosts(due)}, nil
}
