package httpapi

import (
	"context"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster/lease"
)

// MaintenanceRequest starts or ends the maintenance mode of a lease cluster.
type MaintenanceRequest struct {
	By     string `json:"by,omitempty" doc:"the author of the request; an authenticated principal is recorded under its own name"`
	Reason string `json:"reason" minLength:"1" doc:"recorded in the audit log"`
}

// MaintenanceResponse confirms a [MaintenanceRequest]. The agents learn of it with their next renewal.
type MaintenanceResponse struct {
	api.Meta
	Cluster     string `json:"cluster"`
	Maintenance bool   `json:"maintenance" doc:"whether the cluster is now in maintenance mode"`
}

type maintenanceInput struct {
	Cluster string `path:"cluster" maxLength:"63" doc:"the name of a lease cluster"`
	Body    MaintenanceRequest
}

func (in *maintenanceInput) target(*witness.State) access.Target {
	return access.Target{Cluster: in.Cluster}
}

func (a *API) setMaintenance(enabled bool) func(context.Context, *maintenanceInput) (MaintenanceResponse, error) {
	return func(ctx context.Context, in *maintenanceInput) (MaintenanceResponse, error) {
		by := sign(ctx, in.Body.By, in.Body.Reason).by
		_, err := a.propose(ctx, lease.SetMaintenance{Cluster: in.Cluster, Enabled: enabled, By: by, Reason: in.Body.Reason})
		return MaintenanceResponse{Cluster: in.Cluster, Maintenance: enabled}, err
	}
}
