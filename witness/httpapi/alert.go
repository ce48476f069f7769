package httpapi

import (
	"cmp"
	"context"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/entry"
)

type alertsInput struct {
	ReadInput
	Pagination
	All bool `query:"all" doc:"include resolved alerts"`
}

// AlertPath names an alert.
type AlertPath struct {
	ID uint64 `path:"alert" doc:"ID of the alert"`
}

type alertInput struct {
	AlertPath
	ReadInput
}

type acknowledgeInput struct {
	AlertPath
	Body api.AcknowledgeRequest
}

type reviewInput struct {
	ReadInput
	Month string `query:"month" pattern:"^[0-9]{4}-(0[1-9]|1[0-2])$" patternDescription:"a month, as in 2027-03" doc:"month in UTC; the default is the previous month"`
}

func (a *API) listAlerts(ctx context.Context, s *witness.State, in *alertsInput) (api.AlertsBody, error) {
	out, sees := api.AlertsBody{Receivers: len(s.Config.Receivers)}, a.sees(ctx, s)
	var alerts []*alert.Alert
	for _, al := range s.Alerts.All() {
		if (in.All || al.IsOpen()) && seesAll(sees, al.Scope()) {
			alerts = append(alerts, al)
		}
	}
	alerts, out.Pagination = paged(alerts, in.Pagination, alert.MaxOpen, func(al *alert.Alert) string { return newestFirst(al.ID) })
	out.Alerts = apiconv.Slice(alerts, apiconv.Alert)
	return out, nil
}

// alert returns one for somebody who has a permission for all that it is about.
func (a *API) alert(ctx context.Context, s *witness.State, id uint64, may access.Permission) (api.AlertBody, error) {
	al := s.Alerts.Alert(id)
	err := a.permitAll(ctx, s, may, cmp.Or(al, &alert.Alert{}).Scope())
	if err == nil && al == nil {
		err = errorf(entry.CodeNotFound, "alert %d does not exist or is no longer stored. List the alerts with `witnessctl alert list --all`", id)
	}
	return api.AlertBody{Alert: apiconv.Alert(al)}, err
}

func (a *API) getAlert(ctx context.Context, s *witness.State, in *alertInput) (api.AlertBody, error) {
	return a.alert(ctx, s, in.ID, access.PermissionRead)
}

func (a *API) acknowledge(ctx context.Context, in *acknowledgeInput) (api.AlertBody, error) {
	s, err := a.read(ctx, true) // the message may be faster than this witness
	if err != nil {
		return api.AlertBody{}, err
	}
	if _, err := a.alert(ctx, s, in.ID, access.PermissionAcknowledge); err != nil {
		return api.AlertBody{}, err
	}
	who, _ := attribution(ctx, in.Body.By, in.Body.Reason)
	if _, err := a.propose(ctx, alert.Acknowledge{Alert: in.ID, Who: who}); err != nil {
		return api.AlertBody{}, err
	}
	return a.alert(ctx, a.b.State(), in.ID, access.PermissionAcknowledge)
}

func reviewAlerts(_ context.Context, s *witness.State, in *reviewInput) (adminapi.AlertReviewBody, error) {
	now := time.Now()
	return adminapi.AlertReviewBody{Review: s.Alerts.Review(cmp.Or(in.Month, alert.LastMonth(now)), now)}, nil
}
