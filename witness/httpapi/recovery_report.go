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

// ReportFormat chooses the file.
type ReportFormat struct {
	Format string `query:"format" enum:"json,html" default:"json" doc:"format of the report. Both formats can be verified if the file is unmodified"`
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
	ID   uint64 `path:"id" doc:"ID of the execution, or ID of the result of a drill that did not run"`
	Body api.ReportNoteRequest
}

// target is the one cluster that the report is about; other reports are for those whose role is for everything.
func (in *noteInput) target(s *witness.State) access.Target {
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

func (in *noteInput) needs(*witness.State) access.Permission {
	if in.Body.Kind == drill.NoteAccepted {
		return access.PermissionApprove
	}
	return access.PermissionSwitchover
}

func (a *API) getReport(ctx context.Context, in *reportInput) (*file, error) {
	return a.report(ctx, report.Options{Execution: in.ID}, in.Format)
}

func (a *API) getYearReport(ctx context.Context, in *yearReportInput) (*file, error) {
	return a.report(ctx, report.Options{Year: in.Year}, in.Format)
}

func (a *API) report(ctx context.Context, w report.Options, format string) (*file, error) {
	if _, err := a.read(ctx, true); err != nil {
		return nil, err
	}
	signed, err := a.opts.SignedReport(ctx, w)
	if err != nil {
		return nil, err
	}
	if format == "json" {
		return &file{"application/json", signed.JSON()}, nil
	}
	page, err := signed.HTML()
	return &file{"text/html; charset=utf-8", page}, err
}

func (a *API) addNote(ctx context.Context, in *noteInput) (api.CommitResponse, error) {
	b := in.Body
	who, _ := attribution(ctx, b.By, b.Reason)
	res, err := a.propose(ctx, drill.AddNote{Note: drill.Note{ReportID: in.ID, Kind: b.Kind, Text: message.Text(b.Text), Owner: b.Owner, Due: b.Due, Who: who}})
	return api.CommitResponse{ID: res.ID}, err
}
