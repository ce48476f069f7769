package httpapi

import (
	"cmp"
	"context"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/recovery/report"
)

type serviceReportInput struct {
	Month  string `path:"month" pattern:"^[0-9]{4}-(0[1-9]|1[0-2])$" patternDescription:"a month, as in 2027-03" doc:"month in UTC"`
	Format string `query:"format" enum:"json,html,csv,zip" default:"json" doc:"format of the report. The ZIP archive contains the report as JSON, HTML and CSV"`
}

// getServiceReport returns the signed service level report of a month. The report covers all
// services, so the operation requires a role without a scope.
func (a *API) getServiceReport(ctx context.Context, in *serviceReportInput) (*file, error) {
	return a.renderSignedReport(ctx, report.Options{Month: in.Month}, in.Format)
}

// listServiceReports returns the months for which availability has been recorded.
func listServiceReports(_ context.Context, s *witness.State, _ *ReadInput) (adminapi.ServiceReportsBody, error) {
	return adminapi.ServiceReportsBody{Months: cloneNonNil(s.Availability.Months())}, nil
}

type availabilityInput struct {
	Month   string `query:"month" pattern:"^[0-9]{4}-(0[1-9]|1[0-2])$" patternDescription:"a month, as in 2027-03" doc:"month in UTC; the default is the latest month for which availability was recorded"`
	Service string `query:"service" maxLength:"63" doc:"only the service with this name"`
	ReadInput
}

// getAvailability returns the service levels of a month for the services that the caller may view.
func (a *API) getAvailability(
	ctx context.Context, s *witness.State, in *availabilityInput,
) (api.AvailabilityBody, error) {
	out := api.AvailabilityBody{Months: cloneNonNil(s.Availability.Months()), Services: []api.ServiceAvailability{}}
	if len(out.Months) == 0 {
		return out, nil
	}
	month, err := report.MeasureMonth(s, cmp.Or(in.Month, out.Months[len(out.Months)-1]))
	if err != nil {
		return out, err
	}
	out.Month, out.From, out.Until = month.Month, month.From, month.Until
	canRead, canView := a.newReadFilter(ctx, s), a.newServiceFilter(ctx, s)
	for i := range month.Services {
		level := &month.Services[i]
		// The service may have depended on other clusters in that month than it does now.
		isVisible := canRead("", "") || canView(level.Service) && canReadAllClusters(canRead, level.Clusters)
		if isVisible && (in.Service == "" || in.Service == level.Service) {
			out.Services = append(out.Services, viewServiceLevel(level))
		}
	}
	return out, nil
}

func viewServiceLevel(level *report.ServiceLevel) api.ServiceAvailability {
	out := api.ServiceAvailability{
		Service:            level.Service,
		Available:          level.Available,
		Downtime:           level.Downtime,
		Unobserved:         level.Unobserved,
		Target:             level.Target,
		AvailabilityResult: string(level.AvailabilityResult),
		RTOResult:          string(level.RTOResult),
		RPOResult:          string(level.RPOResult),
		Outages:            []api.Outage{},
		OutagesTotal:       level.IncidentCount,
	}
	for _, incident := range level.Incidents {
		out.Outages = append(out.Outages,
			api.Outage{Start: incident.Start, End: incident.End, Downtime: incident.Downtime})
	}
	return out
}
