package httpapi

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
)

type alertsInput struct {
	ReadInput
	Pagination
	All bool `query:"all" doc:"include resolved alerts"`
}

// AlertPath is the path parameter that identifies an alert.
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

type alertReviewInput struct {
	ReadInput
	Month string `query:"month" pattern:"^[0-9]{4}-(0[1-9]|1[0-2])$" patternDescription:"a month, as in 2027-03" doc:"month in UTC; the default is the previous month"`
}

// listAlerts returns a page of the open alerts, or of all stored alerts, newest first. It omits an
// alert unless the caller may read every cluster that it concerns.
func (a *API) listAlerts(ctx context.Context, s *witness.State, in *alertsInput) (api.AlertsBody, error) {
	out, canRead := api.AlertsBody{Receivers: len(s.Config.Receivers)}, a.newReadFilter(ctx, s)
	var alerts []*alert.Alert
	for _, al := range s.Alerts.All() {
		if (in.All || al.IsOpen()) && canReadAllClusters(canRead, al.Scope()) {
			alerts = append(alerts, al)
		}
	}
	alerts, out.Pagination = paginate(alerts, in.Pagination, alert.MaxOpen, func(al *alert.Alert) string {
		return newestFirstKey(al.ID)
	})
	out.Alerts = apiconv.Slice(alerts, apiconv.Alert)
	return out, nil
}

// getAuthorizedAlert returns an alert if the caller has the permission for every cluster that it
// concerns. The permission is checked first, so only a caller with unrestricted access learns that
// an ID does not exist.
func (a *API) getAuthorizedAlert(
	ctx context.Context, s *witness.State, id uint64, permission access.Permission,
) (api.AlertBody, error) {
	al := s.Alerts.Alert(id)
	err := a.checkPermissionForClusters(ctx, s, permission, cmp.Or(al, &alert.Alert{}).Scope())
	if err == nil && al == nil {
		err = errorf(entry.CodeNotFound,
			"alert %d does not exist or is no longer stored. List the alerts with `witnessctl alert list --all`", id)
	}
	return api.AlertBody{Alert: apiconv.Alert(al)}, err
}

func (a *API) getAlert(ctx context.Context, s *witness.State, in *alertInput) (api.AlertBody, error) {
	body, err := a.getAuthorizedAlert(ctx, s, in.ID, access.PermissionRead)
	if err == nil && body.Alert.IsOpen() {
		body.Cleared = a.findClearedSubjects(ctx, a.viewOf(s), body.Alert.Conditions)
	}
	return body, err
}

// findClearedSubjects returns the subjects of an alert's stored conditions that are known to have
// cleared. It judges only the health of clusters, because any other problem can be invisible to this
// witness, or hidden by a worse problem. A witness without a quorum judges nothing.
func (a *API) findClearedSubjects(ctx context.Context, v witness.View, stored []api.Condition) (out []string) {
	if v.NoQuorumFor > 0 {
		return nil
	}
	healths := map[string]health.Health{}
	for i := range stored {
		if name := stored[i].Cluster; v.State.Cluster(name) != nil {
			healths[name] = v.Health(name)
		}
	}
	current := a.opts.Conditions(ctx, v, healths)
	for i := range stored {
		subject := stored[i].Subject
		h, hasCluster := healths[stored[i].Cluster]
		canJudge := hasCluster && h.Status.OK() && subject == alert.Subject(alert.ClusterDown, stored[i].Cluster)
		isPresent := slices.ContainsFunc(current, func(c alert.Condition) bool { return c.Subject == subject })
		if canJudge && !isPresent {
			out = append(out, subject)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(out)))
}

// acknowledgeAlert records that the caller is handling an alert, and returns the updated alert.
func (a *API) acknowledgeAlert(ctx context.Context, in *acknowledgeInput) (api.AlertBody, error) {
	// The notification may have reached the user before this witness has applied the alert.
	s, err := a.readState(ctx, true)
	if err != nil {
		return api.AlertBody{}, err
	}
	if _, err := a.getAuthorizedAlert(ctx, s, in.ID, access.PermissionAcknowledge); err != nil {
		return api.AlertBody{}, err
	}
	who, _ := resolveAttribution(ctx, in.Body.By, in.Body.Reason)
	if _, err := a.propose(ctx, alert.Acknowledge{Alert: in.ID, Who: who}); err != nil {
		return api.AlertBody{}, err
	}
	return a.getAuthorizedAlert(ctx, a.backend.State(), in.ID, access.PermissionAcknowledge)
}

// reviewAlerts returns the review of the alerts of one month, by default the previous month.
func reviewAlerts(_ context.Context, s *witness.State, in *alertReviewInput) (adminapi.AlertReviewBody, error) {
	now := time.Now()
	month := in.Month
	if month == "" {
		month = alert.LastMonth(now)
	}
	return adminapi.AlertReviewBody{Review: s.Alerts.Review(month, now)}, nil
}
