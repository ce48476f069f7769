package httpapi

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/change"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/manifest"
)

// A change can concern any part of the configuration. The inputs in this file therefore have no
// access target, so that every operation requires a role that is not limited to some clusters.

type showChangeInput struct {
	ID uint64 `path:"id"`
	ReadInput
}

type decideChangeInput struct {
	ID   uint64 `path:"id"`
	Body api.ReasonRequest
}

// listChanges returns the stored changes, newest first.
func listChanges(_ context.Context, s *witness.State, _ *ReadInput) (api.ChangesBody, error) {
	out := api.ChangesBody{Enabled: s.Config.ChangeReview.IsEnabled(), Changes: []api.ConfigChange{}}
	for _, c := range slices.Backward(s.Changes.All()) {
		out.Changes = append(out.Changes, apiconv.Change(c))
	}
	return out, nil
}

// getChange returns one change. The differences of a pending change are computed from the content
// that an approval would apply, and are complete.
func getChange(_ context.Context, s *witness.State, in *showChangeInput) (adminapi.ChangeBody, error) {
	c := s.Changes.Get(in.ID)
	if c == nil {
		return adminapi.ChangeBody{}, errorf(entry.CodeNotFound,
			"change %d does not exist or is no longer stored. List the changes with `witnessctl change list`", in.ID)
	}
	out := adminapi.ChangeBody{
		Change:  apiconv.Change(c),
		Summary: cloneNonNil(c.Summary.Lines),
		Changes: []manifest.Change{},
		Losses:  []host.Loss{},
	}
	if c.Status != change.StatusPending {
		return out, nil
	}
	cfg, err := s.PendingConfig(c)
	if err != nil {
		return adminapi.ChangeBody{}, err
	}
	out.Changes = append(out.Changes, manifest.Diff(s.Config, cfg)...)
	out.Losses = append(out.Losses, s.ConfigLosses(cfg)...)
	out.Requirements = apiconv.ChangeRequirements(s.ReviewRequirements(cfg, inactiveFreezes(s)))
	return out, nil
}

// approveChange puts another user's pending change into effect.
func (a *API) approveChange(ctx context.Context, in *decideChangeInput) (adminapi.ChangeBody, error) {
	// The freezes must be those of the version that the change modifies, so this witness must not lag.
	s, err := a.readState(ctx, true)
	if err != nil {
		return adminapi.ChangeBody{}, err
	}
	return a.decideChange(ctx, in.ID, change.Approve{Verdict: in.toVerdict(ctx), InactiveFreezes: inactiveFreezes(s)})
}

// rejectChange discards a pending change.
func (a *API) rejectChange(ctx context.Context, in *decideChangeInput) (adminapi.ChangeBody, error) {
	return a.decideChange(ctx, in.ID, change.Reject{Verdict: in.toVerdict(ctx)})
}

// reviewChange records that the caller has reviewed another user's emergency change.
func (a *API) reviewChange(ctx context.Context, in *decideChangeInput) (adminapi.ChangeBody, error) {
	return a.decideChange(ctx, in.ID, change.Review{Verdict: in.toVerdict(ctx)})
}

// toVerdict returns the caller's verdict, and copies the reason to the attribution in ctx.
func (in *decideChangeInput) toVerdict(ctx context.Context) change.Verdict {
	by := resolveAuthor(ctx, in.Body.By, in.Body.Reason).by
	return change.Verdict{Change: in.ID, By: by, Credential: callerOf(ctx).credential}
}

// decideChange commits a decision about a change, and returns the change.
func (a *API) decideChange(ctx context.Context, id uint64, cmd entry.Command) (adminapi.ChangeBody, error) {
	if _, err := a.propose(ctx, cmd); err != nil {
		return adminapi.ChangeBody{}, err
	}
	return getChange(ctx, a.backend.State(), &showChangeInput{ID: id})
}

// inactiveFreezes returns the change freezes that are not in effect now.
func inactiveFreezes(s *witness.State) []string {
	return s.Config.RecoveryConfig().InactiveFreezes(time.Now())
}

// summarizeChanges returns the differences of a change in the form in which the change stores them.
func summarizeChanges(changes []manifest.Change) change.Summary {
	return change.Summary{Lines: apiconv.Slice(changes, manifest.Change.String)}.Limited()
}
