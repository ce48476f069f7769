package httpapi

import (
	"context"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/message"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/recovery/report"
)

// ReportFormat is the query parameter that selects the file format of a report.
type ReportFormat struct {
	Format string `query:"format" enum:"json,html" default:"json" doc:"format of the report. The report's signature can be verified in either format, provided that the file is unmodified"`
}

type reportInput struct {
	ID uint64 `path:"id" doc:"ID of the execution"`
	ReportFormat
}

type yearReportInput struct {
	Year int `path:"year" minimum:"2000" maximum:"9999" doc:"year in UTC"`
	ReportFormat
}

type noteInput struct {
	ID   uint64 `path:"id" doc:"ID of the plan execution that the report covers. For a drill that did not run, use the ID of the drill result"`
	Body api.ReportNoteRequest
}

// accessTarget returns the cluster of a report that concerns exactly one cluster. Any other report
// requires a role without a scope.
func (in *noteInput) accessTarget(s *witness.State) access.Target {
	var clusters []string
	if e := s.Execution(in.ID); e != nil {
		clusters = e.Clusters()
	} else if r := s.Drills.Result(in.ID); r != nil {
		clusters = r.Clusters
	}
	if len(clusters) != 1 {
		return access.Target{}
	}
	return access.Target{Cluster: clusters[0]}
}

// requiredPermission returns the approve permission for a note that accepts the result, and the
// switchover permission for any other note.
func (in *noteInput) requiredPermission(*witness.State) access.Permission {
	if in.Body.Kind == drill.NoteAccepted {
		return access.PermissionApprove
	}
	return access.PermissionSwitchover
}

// getReport returns the signed report of one plan execution or drill.
func (a *API) getReport(ctx context.Context, in *reportInput) (*file, error) {
	return a.renderSignedReport(ctx, report.Options{Execution: in.ID}, in.Format)
}

// getYearReport returns the signed report of all drills in a year.
func (a *API) getYearReport(ctx context.Context, in *yearReportInput) (*file, error) {
	return a.renderSignedReport(ctx, report.Options{Year: in.Year}, in.Format)
}

// renderSignedReport waits until the local state is current, has the witnesses sign a report, and
// returns it in the given format.
func (a *API) renderSignedReport(ctx context.Context, opts report.Options, format string) (*file, error) {
	if _, err := a.readState(ctx, true); err != nil {
		return nil, err
	}
	signed, err := a.opts.SignedReport(ctx, opts)
	if err != nil {
		return nil, err
	}
	switch format {
	case "json":
		return &file{"application/json", signed.JSON()}, nil
	case "csv":
		table, err := signed.CSV()
		return &file{"text/csv; charset=utf-8", table}, err
	case "zip":
		archive, err := signed.ZIP()
		return &file{"application/zip", archive}, err
	}
	page, err := signed.HTML()
	return &file{"text/html; charset=utf-8", page}, err
}

// addNote adds a note to a report, such as an observation or the acceptance of its result.
func (a *API) addNote(ctx context.Context, in *noteInput) (api.CommitResponse, error) {
	b := in.Body
	who, _ := resolveAttribution(ctx, b.By, b.Reason)
	res, err := a.propose(ctx, drill.AddNote{
		Note: drill.Note{
			ReportID: in.ID,
			Kind:     b.Kind,
			Text:     message.Text(b.Text),
			Owner:    b.Owner,
			Due:      b.Due,
			Who:      who,
		},
	})
	return api.CommitResponse{ID: res.ID}, err
}
