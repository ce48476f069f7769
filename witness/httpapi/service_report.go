package httpapi

import (
	"context"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/recovery/report"
)

type serviceReportInput struct {
	Month  string `path:"month" pattern:"^[0-9]{4}-(0[1-9]|1[0-2])$" patternDescription:"a month, as in 2027-03" doc:"month in UTC"`
	Format string `query:"format" enum:"json,html,csv,zip" default:"json" doc:"format of the report. The ZIP archive contains the other three formats, with the same data"`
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
