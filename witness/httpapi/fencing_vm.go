package httpapi

import (
	"context"
	"strings"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/entry"
)

// VMSearcher searches the platform that a fence driver reaches with the given settings.
type VMSearcher func(
	ctx context.Context, driver string, settings map[string]string, query fencing.VMQuery,
) ([]fencing.VM, error)

type searchVMsInput struct {
	Body adminapi.VMSearchRequest
}

// searchVMs searches a platform for virtual machines from this witness. As in the validation of a
// configuration, a failure of the platform is part of a successful response.
func (a *API) searchVMs(ctx context.Context, in *searchVMsInput) (adminapi.VMSearchResponse, error) {
	settings := map[string]string{}
	for _, setting := range in.Body.Settings {
		if _, isDuplicate := settings[setting.Name]; isDuplicate {
			return adminapi.VMSearchResponse{}, errorf(entry.CodeInvalid,
				"the VM search was not started, because the setting %q is given more than once", setting.Name)
		}
		settings[setting.Name] = setting.Value
	}
	query := fencing.VMQuery{Names: in.Body.Names, Addresses: in.Body.Addresses, MACs: in.Body.MACs}
	found, err := a.opts.SearchVMs(ctx, in.Body.Driver, settings, query)
	out := adminapi.VMSearchResponse{Meta: a.metaOf(a.backend.State()), VMs: []adminapi.FoundVM{}, Errors: []string{}}
	if err != nil {
		out.Errors = strings.Split(strings.ReplaceAll(err.Error(), fencing.ErrPermanent.Error()+": ", ""), "\n")
		return out, nil
	}
	for _, vm := range found {
		out.VMs = append(out.VMs, adminapi.FoundVM{
			Name:       vm.Name,
			Settings:   vm.Settings,
			Addresses:  vm.Addresses,
			MACs:       vm.MACs,
			State:      string(vm.State),
			Hypervisor: vm.Placement.Hypervisor,
		})
	}
	return out, nil
}
