package httpapi

import (
	"context"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster/lease"
)

type maintenanceInput struct {
	Cluster string `path:"cluster" maxLength:"63" doc:"name of a cluster of kind lease"`
	Body    api.MaintenanceRequest
}

func (in *maintenanceInput) target(*witness.State) access.Target {
	return access.Target{Cluster: in.Cluster}
}

func (a *API) setMaintenance(enabled bool) func(context.Context, *maintenanceInput) (api.MaintenanceResponse, error) {
	return func(ctx context.Context, in *maintenanceInput) (api.MaintenanceResponse, error) {
		by := sign(ctx, in.Body.By, in.Body.Reason).by
		_, err := a.propose(ctx, lease.SetMaintenance{Cluster: in.Cluster, Enabled: enabled, By: by, Reason: in.Body.Reason})
		return api.MaintenanceResponse{Cluster: in.Cluster, Maintenance: enabled}, err
	}
}
