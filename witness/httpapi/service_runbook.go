package httpapi

import (
	"context"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/service/runbook"
	"github.com/quorate/quorate/witness/service/signoff"
	"github.com/quorate/quorate/witness/service/whatif"
)

type runbookFileInput struct {
	ServicePath
	Format      string `query:"format" enum:"html,markdown" default:"html" doc:"format of the document"`
	OmitDiagram bool   `query:"omit_diagram" doc:"omit the embedded diagram from a Markdown document"`
	ReadInput
}

type signOffInput struct {
	ServicePath
	Body adminapi.SignOffRequest
}

// getServiceRunbook returns the runbook of a service as structured data.
func (a *API) getServiceRunbook(
	ctx context.Context, s *witness.State, in *serviceInput,
) (adminapi.ServiceRunbookBody, error) {
	doc, err := a.buildServiceRunbook(ctx, s, in.Service)
	return adminapi.ServiceRunbookBody{Runbook: doc}, err
}

// downloadServiceRunbook returns the runbook of a service as HTML or Markdown.
func (a *API) downloadServiceRunbook(ctx context.Context, in *runbookFileInput) (*file, error) {
	s, err := a.readState(ctx, in.isConsistent())
	if err != nil {
		return nil, err
	}
	doc, err := a.buildServiceRunbook(ctx, s, in.Service)
	if err != nil {
		return nil, err
	}
	if in.Format == "markdown" {
		return &file{"text/markdown; charset=utf-8", doc.Markdown(!in.OmitDiagram)}, nil
	}
	page, err := doc.HTML()
	return &file{"text/html; charset=utf-8", page}, err
}

// buildServiceRunbook returns the runbook of a service as the caller may see it. It needs no quorum,
// because operators need the runbook most during an outage.
func (a *API) buildServiceRunbook(ctx context.Context, s *witness.State, name string) (*runbook.Document, error) {
	spec, err := a.findService(ctx, s, name)
	if err != nil {
		return nil, err
	}
	// Only one what-if analysis runs at a time, so that analyses cannot take all CPU cores.
	a.whatIfMu.Lock()
	defer a.whatIfMu.Unlock()
	view := a.recoveryView(s)
	options := whatif.Options{StandbyLags: view.StandbyLags, StorageStatus: view.StorageStatus, Trials: &a.whatIfTrials}
	return runbook.Build(ctx, runbook.Input{
		State:     s,
		Service:   spec,
		CanRead:   a.newReadFilter(ctx, s),
		Now:       time.Now(),
		Status:    a.newServiceEvaluator(s),
		WhatIf:    whatif.NewAnalyzer(a.viewOf(s), options),
		Topology:  a.analyzeTopology(s),
		Witnesses: a.backend.NodeInfo().Witnesses,
	})
}

// signOffRunbook records that the caller has reviewed a revision of a service's runbook. Only the
// current revision is accepted, so that no user signs off a change without having seen it.
func (a *API) signOffRunbook(ctx context.Context, in *signOffInput) (api.CommitResponse, error) {
	s, err := a.readState(ctx, true)
	if err != nil {
		return api.CommitResponse{}, err
	}
	spec, err := a.findService(ctx, s, in.Service)
	if err != nil {
		return api.CommitResponse{}, err
	}
	content := runbook.ContentOf(s, spec)
	if err := a.checkCanSignOff(ctx, s, content); err != nil {
		return api.CommitResponse{}, err
	}
	if in.Body.Revision != runbook.RevisionOf(content) {
		return api.CommitResponse{}, errorf(entry.CodeConflict, "the runbook was not signed off, because revision %q "+
			"is not the current one. Review the current runbook with `witnessctl service runbook %s`. Then run the "+
			"command in its Sign-off section", in.Body.Revision, spec.Name)
	}
	command := signoff.Sign{Service: spec.Name, Revision: in.Body.Revision}
	command.Who, _ = resolveAttribution(ctx, in.Body.By, in.Body.Reason)
	if content.Size() <= signoff.MaxContentBytes {
		command.Content = content
	}
	res, err := a.propose(ctx, command)
	return api.CommitResponse{ID: res.ID}, err
}

// checkCanSignOff requires the approve permission for all clusters of a service. The caller must
// also be allowed to view the whole content, which includes plans with further clusters.
func (a *API) checkCanSignOff(ctx context.Context, s *witness.State, content signoff.Content) error {
	if err := a.checkPermissionForClusters(ctx, s, access.PermissionApprove, content.Clusters); err != nil {
		return err
	}
	canRead := a.newReadFilter(ctx, s)
	for _, subject := range content.Subjects {
		if len(subject.Clusters) > 0 && !canReadAllClusters(canRead, subject.Clusters) {
			return a.denyAccess(callerOf(ctx), access.Decision{
				Rule: "access.scope",
				Reason: "you cannot sign off this runbook, because you have no permission to view one of its " +
					"recovery plans. Ask an approver who can view all clusters",
			})
		}
	}
	return nil
}
