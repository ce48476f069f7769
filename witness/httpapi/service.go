package httpapi

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/service"
	"github.com/quorate/quorate/witness/service/status"
)

// ServicePath is the path parameter that names a business service. An operation that uses it must
// be partial, and must look the service up with [API.findService].
type ServicePath struct {
	Service string `path:"service" maxLength:"63" doc:"name of the service"`
}

type serviceInput struct {
	ServicePath
	ReadInput
}

type listServicesInput struct {
	ReadInput
	Pagination
}

// newServiceFilter returns a function that reports whether the caller may view the named service.
// See [service.Graph.CanView] for the rule. The function is not safe for concurrent use.
func (a *API) newServiceFilter(ctx context.Context, s *witness.State) func(name string) bool {
	canRead := a.newReadFilter(ctx, s)
	return func(name string) bool { return s.Config.ServiceGraph().CanView(name, canRead) }
}

// findService returns the named service. The error is the same for a service that does not exist
// and for one that the caller may not view, so that it does not reveal the names of services.
func (a *API) findService(ctx context.Context, s *witness.State, name string) (*service.Spec, error) {
	if !a.newServiceFilter(ctx, s)(name) {
		return nil, errorf(entry.CodeNotFound, "service %q does not exist, or you have no permission to view it. "+
			"List the services with `witnessctl service list`", name)
	}
	return s.Config.Service(name), nil
}

// newServiceEvaluator returns an evaluator for the current status of the services in a state.
func (a *API) newServiceEvaluator(s *witness.State) *status.Evaluator {
	return status.NewEvaluator(a.viewOf(s), a.opts.Checker, time.Now())
}

// listServices returns a page of the services that the caller may view, with their status.
func (a *API) listServices(
	ctx context.Context, s *witness.State, in *listServicesInput,
) (adminapi.ServicesBody, error) {
	out := adminapi.ServicesBody{Services: []status.View{}}
	canView := a.newServiceFilter(ctx, s)
	var specs []*service.Spec
	for i := range s.Config.Services {
		if spec := &s.Config.Services[i]; canView(spec.Name) {
			specs = append(specs, spec)
		}
	}
	if len(specs) == 0 {
		return out, nil
	}
	slices.SortFunc(specs, func(a, b *service.Spec) int { return cmp.Compare(a.Name, b.Name) })
	specs, out.Pagination = paginate(specs, in.Pagination, 0, func(spec *service.Spec) string { return spec.Name })
	evaluator := a.newServiceEvaluator(s)
	for _, spec := range specs {
		out.Services = append(out.Services, evaluator.View(spec))
	}
	return out, nil
}

// getService returns one service with its configuration, its dependencies and its dependents.
func (a *API) getService(ctx context.Context, s *witness.State, in *serviceInput) (adminapi.ServiceBody, error) {
	spec, err := a.findService(ctx, s, in.Service)
	if err != nil {
		return adminapi.ServiceBody{}, err
	}
	evaluator := a.newServiceEvaluator(s)
	canView := a.newServiceFilter(ctx, s)
	dependents := s.Config.ServiceGraph().Dependents(service.KindService.Named(spec.Name))
	return adminapi.ServiceBody{
		Service:      evaluator.View(spec),
		Spec:         *spec,
		Dependencies: evaluator.Dependencies(spec),
		Dependents:   filterSlice(service.NamesOf(service.KindService, dependents), canView),
	}, nil
}
