package httpapi

import (
	"context"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster/lease"
)

type maintenanceInput struct {
	Cluster string `path:"cluster" maxLength:"63" doc:"name of a cluster that is configured with 'kind: lease'"`
	Body    api.MaintenanceRequest
}

func (in *maintenanceInput) accessTarget(*witness.State) access.Target {
	return access.Target{Cluster: in.Cluster}
}

// newMaintenanceHandler returns the handler that turns the maintenance mode of a lease cluster on
// or off.
func (a *API) newMaintenanceHandler(
	enabled bool,
) func(context.Context, *maintenanceInput) (api.MaintenanceResponse, error) {
	return func(ctx context.Context, in *maintenanceInput) (api.MaintenanceResponse, error) {
		by := resolveAuthor(ctx, in.Body.By, in.Body.Reason).by
		_, err := a.propose(ctx, lease.SetMaintenance{
			Cluster: in.Cluster,
			Enabled: enabled,
			By:      by,
			Reason:  in.Body.Reason,
		})
		return api.MaintenanceResponse{Cluster: in.Cluster, Maintenance: enabled}, err
	}
}
