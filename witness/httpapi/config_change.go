package httpapi

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/change"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/manifest"
)

// maxConfigChangeAttempts is how often a change is attempted when concurrent changes conflict with
// it. In each round, one of the competing changes succeeds.
const maxConfigChangeAttempts = 50

// configEditor derives a new configuration from the current one. It returns nil and the errors if
// the result is invalid.
type configEditor func(current *witness.Config, checks manifest.Checks) (*witness.Config, api.ConfigErrors)

// changeConfig applies edit to the current configuration and commits the result. The command names
// the version on which it is based, so it cannot overwrite a concurrent change. After such a
// conflict, edit is applied again to the newer configuration, unless the client has named a base
// version.
func (a *API) changeConfig(
	ctx context.Context, in *ChangeInput, edit configEditor,
) (adminapi.ConfigApplyResponse, error) {
	var reviewedLosses *[]host.Loss
	for try := 1; ; try++ {
		out, err := a.tryChangeConfig(ctx, in, &reviewedLosses, edit)
		if entry.ErrorCode(err) != entry.CodeConflict || in.BaseVersion != 0 || try == maxConfigChangeAttempts {
			return out, err
		}
		// Wait for a state that includes the competing change.
		if _, err := a.readState(ctx, true); err != nil {
			return out, err
		}
	}
}

// tryChangeConfig makes one attempt to change the current configuration.
//
// A loss is a disruption of a running service, which the client must confirm by name. The names
// confirm only the losses of the first attempt, or those at the client's base version. They must
// not confirm a loss that a concurrent change has added. The first attempt therefore stores its
// losses in *reviewedLosses, and later attempts compare theirs with them.
func (a *API) tryChangeConfig(
	ctx context.Context, in *ChangeInput, reviewedLosses **[]host.Loss, edit configEditor,
) (adminapi.ConfigApplyResponse, error) {
	s := a.backend.State()
	// If-Match is checked on every attempt, because a concurrent change invalidates it.
	if err := in.checkVersion(s.ConfigVersion, true); err != nil {
		return adminapi.ConfigApplyResponse{}, err
	}
	cfg, errs := edit(s.Config, a.configChecks(s))
	if cfg == nil {
		return adminapi.ConfigApplyResponse{}, &Error{
			Meta:    a.metaOf(s),
			Code:    entry.CodeInvalid,
			Message: "the configuration is invalid and was not applied:\n" + errs.Error(),
			Errors:  errs,
		}
	}
	// A change that is based on an old version is always refused. If it confirms losses, the
	// refusal comes below, where it can list the current losses.
	stale := in.BaseVersion != 0 && in.BaseVersion != s.ConfigVersion
	if stale && len(in.Confirm) == 0 {
		return adminapi.ConfigApplyResponse{}, errorf(entry.CodeConflict,
			"nothing was applied, because the configuration has changed in the meantime. "+
				"It is now at version %d, but your change is based on version %d. "+
				"Review the change with `witnessctl apply --dry-run` and apply it again",
			s.ConfigVersion, in.BaseVersion)
	}
	cfg, err := a.sealSecrets(ctx, cfg)
	if err != nil {
		return adminapi.ConfigApplyResponse{}, err
	}
	out := adminapi.ConfigApplyResponse{
		Meta:    a.metaOf(s),
		Version: s.ConfigVersion,
		Changes: cloneNonNil(manifest.Diff(s.Config, cfg)),
	}
	if len(out.Changes) > 0 {
		if refused := witness.PreviewConfigure(s, cfg); refused != nil {
			return adminapi.ConfigApplyResponse{}, refused
		}
	}
	out.Losses = cloneNonNil(s.ConfigLosses(cfg))
	review := change.Request{Emergency: in.Emergency, InactiveFreezes: inactiveFreezes(s)}
	if len(out.Changes) > 0 {
		out.Requirements = apiconv.ChangeRequirements(s.ReviewRequirements(cfg, review.InactiveFreezes))
	}
	if in.DryRun && len(out.Changes) > 0 {
		if out.Risks, err = a.previewRisks(ctx, s, cfg); err != nil {
			return adminapi.ConfigApplyResponse{}, err
		}
	}
	// If no configuration was ever applied (version 0), even a change without differences is
	// committed.
	if in.DryRun || len(out.Changes) == 0 && s.ConfigVersion != 0 {
		return out, nil
	}
	if *reviewedLosses == nil {
		*reviewedLosses = &out.Losses
	}
	if stale || !sameLosses(**reviewedLosses, out.Losses) {
		return adminapi.ConfigApplyResponse{}, unconfirmedLossesError(&out,
			"nothing was applied, because the configuration has changed since your review", nil)
	}
	// Without a quorum, skip this check. The commit below then fails with the error for a read-only
	// witness.
	if names := host.UnconfirmedLosses(out.Losses, in.Confirm); len(names) > 0 && !out.ReadOnly {
		return adminapi.ConfigApplyResponse{}, unconfirmedLossesError(&out,
			"nothing was applied, because the change would disrupt running services", names)
	}
	cmd := witness.Configure{Config: *cfg, BaseVersion: s.ConfigVersion, By: resolveAuthor(ctx, in.By, "").by}
	if len(out.Losses) > 0 {
		cmd.ConfirmedLosses = in.Confirm
	}
	if out.Requirements != nil {
		review.Credential = callerOf(ctx).credential
		review.Summary = summarizeChanges(out.Changes)
		cmd.Review = review
	}
	id, err := a.commitConfig(ctx, s, cmd)
	if err != nil {
		return adminapi.ConfigApplyResponse{}, err
	}
	out.Meta = a.metaOf(a.backend.State())
	// The state machine has found the same requirements, because it has used the same version.
	switch {
	case out.Requirements == nil:
	case in.Emergency:
		out.Unreviewed = id
	case out.Requirements.Approval:
		out.Pending = id
		return out, nil
	}
	out.Applied = true
	out.Version = id
	return out, nil
}

// sameLosses reports whether two lists have the same disruptions of the same objects. It ignores
// their descriptions.
func sameLosses(a, b []host.Loss) bool {
	return slices.EqualFunc(a, b, func(x, y host.Loss) bool {
		return x.Kind == y.Kind && x.Name == y.Name && x.What == y.What
	})
}

// unconfirmedLossesError returns the refusal of a disruptive change. The message lists the current
// losses, and the flags that confirm exactly those. names are the objects that lack a confirmation.
// If names is empty, all affected objects are listed.
func unconfirmedLossesError(plan *adminapi.ConfigApplyResponse, why string, names []string) error {
	if len(names) == 0 {
		names = host.UnconfirmedLosses(plan.Losses, nil)
	}
	next := "Review the change again with `witnessctl apply --dry-run`"
	if len(names) > 0 {
		next = "Your confirmation is required for: " + strings.Join(names, ", ")
	}
	text := []string{why + ". " + next}
	for _, l := range plan.Losses {
		text = append(text, fmt.Sprintf("  - %s %s: %s", l.Kind, l.Name, l.Text))
	}
	if len(names) > 0 {
		text = append(text, fmt.Sprintf("Review the change with `witnessctl apply --dry-run`. "+
			"To apply it anyway, repeat your command with `--yes %s --base-version %d`. "+
			"In the API, use the parameters `confirm` and `base`",
			strings.Join(names, ","), plan.Version))
	}
	for i := range text {
		text[i] = escape.Line(text[i])
	}
	return &Error{
		Meta:    plan.Meta,
		Code:    entry.CodeRefused,
		Rule:    api.RuleConfigConfirm,
		Message: strings.Join(text, "\n"),
		Losses:  plan.Losses,
	}
}

const (
	proposeRetryInterval  = 200 * time.Millisecond
	maxRetryWithoutQuorum = 10 * time.Second // This is longer than a Raft election takes.
)

// commitConfig writes a change to the configuration of s to the Raft log, and returns the new
// version, or the ID under which the change waits for approval. A large change takes several entries,
// and only the last one puts it into effect. A failure before the last entry therefore means that
// nothing was applied. A witness that has no quorum at the start does not retry.
func (a *API) commitConfig(ctx context.Context, s *witness.State, c witness.Configure) (uint64, error) {
	var res witness.Result
	var err error
	entries := s.ConfigCommands(c, rand.Text())
	hasQuorum := a.backend.NodeInfo().HasQuorum
	for i, cmd := range entries {
		if hasQuorum {
			res, err = a.proposeWithRetry(ctx, cmd)
			if isUnanswered(err) && i < len(entries)-1 {
				err = errorf(entry.CodeNoQuorum,
					"nothing was applied, because the witnesses lost their quorum during the change. "+
						"Apply the configuration again when the quorum is back")
			}
		} else {
			res, err = a.propose(ctx, cmd)
		}
		if err != nil {
			return 0, err
		}
	}
	return res.ID, nil
}

// proposeWithRetry proposes an idempotent command until its result is known. A slow Raft log or a
// change of leader should not leave the client in doubt. It gives up only after
// api.ConfigOutcomeTimeout, or when the quorum has been lost for maxRetryWithoutQuorum.
func (a *API) proposeWithRetry(ctx context.Context, cmd entry.Command) (witness.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, api.ConfigOutcomeTimeout)
	defer cancel()
	for {
		res, err := a.propose(ctx, cmd)
		if !isUnanswered(err) {
			return res, err
		}
		// The leader has applied the command, and only this witness lags behind.
		if res.Index != 0 && res.Err == nil {
			return res, nil
		}
		select {
		case <-time.After(proposeRetryInterval):
		case <-ctx.Done():
		}
		if n := a.backend.NodeInfo(); ctx.Err() != nil || n.TimeWithoutQuorum() > maxRetryWithoutQuorum {
			return res, errorf(entry.CodeNoQuorum,
				"the configuration may or may not have been applied, because no quorum responded in time. "+
					"It is safe to apply it again when the quorum is back")
		}
	}
}

// isUnanswered reports whether a proposal ended without a result, because of a lost quorum or a
// timeout.
func isUnanswered(err error) bool {
	return err != nil && (entry.ErrorCode(err) == entry.CodeNoQuorum || errors.Is(err, context.DeadlineExceeded))
}
