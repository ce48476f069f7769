package httpapi

import (
	"cmp"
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
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/manifest"
)

// changeTries is how often a change is made anew because somebody else was faster: of several at once
// one gets through each time.
const changeTries = 50

// editor returns what a configuration becomes, or nil and why not.
type editor func(current *witness.Config, checks manifest.Checks) (*witness.Config, api.ConfigErrors)

// change makes another configuration of the one that holds. What was merged with it, and compared to
// it, is the base of the entry; if another one holds by then the change is made to that.
func (a *API) change(ctx context.Context, in *ChangeInput, edit editor) (adminapi.ConfigApplyResponse, error) {
	var meant *[]host.Loss
	for try := 1; ; try++ {
		out, err := a.changeOnce(ctx, in, &meant, edit)
		if entry.ErrorCode(err) != entry.CodeConflict || in.BaseVersion != 0 || try == changeTries {
			return out, err
		}
		if _, err := a.read(ctx, true); err != nil { // the state with the change of the other one
			return out, err
		}
	}
}

// changeOnce makes a change of the configuration that holds now. Names that were given confirm what is
// lost at the first try, or at the version in Base, and not what somebody else has added since.
func (a *API) changeOnce(ctx context.Context, in *ChangeInput, meant **[]host.Loss, edit editor) (adminapi.ConfigApplyResponse, error) {
	s := a.b.State()
	if err := in.check(s.ConfigVersion, true); err != nil { // also at the next try, if somebody else was faster
		return adminapi.ConfigApplyResponse{}, err
	}
	cfg, faults := edit(s.Config, a.checks(s))
	if cfg == nil {
		return adminapi.ConfigApplyResponse{}, &Error{Meta: a.meta(s), Code: entry.CodeInvalid, Message: "the configuration is invalid and was not applied:\n" + faults.Error(), Errors: faults}
	}
	stale := in.BaseVersion != 0 && in.BaseVersion != s.ConfigVersion
	if stale && len(in.Confirm) == 0 {
		return adminapi.ConfigApplyResponse{}, errorf(entry.CodeConflict, "nothing was applied, because the configuration has changed in the meantime. "+
			"It is now at version %d and your change is based on %d. "+
			"Review the change with `witnessctl apply --dry-run` and apply it again", s.ConfigVersion, in.BaseVersion)
	}
	cfg, err := a.seal(ctx, cfg)
	if err != nil {
		return adminapi.ConfigApplyResponse{}, err
	}
	out := adminapi.ConfigApplyResponse{Meta: a.meta(s), Version: s.ConfigVersion, Changes: list(manifest.Diff(s.Config, cfg))}
	if len(out.Changes) > 0 {
		if refused := witness.PreviewConfigure(s, cfg); refused != nil {
			return adminapi.ConfigApplyResponse{}, refused
		}
	}
	out.Losses = list(s.ConfigLosses(cfg))
	if in.DryRun || len(out.Changes) == 0 && s.ConfigVersion != 0 {
		return out, nil
	}
	if *meant == nil {
		*meant = &out.Losses
	}
	if stale || !sameLosses(**meant, out.Losses) {
		return adminapi.ConfigApplyResponse{}, unconfirmed(&out, "nothing was applied, because the configuration has changed since you reviewed the change. Affected services", nil)
	}
	if names := host.UnconfirmedLosses(out.Losses, in.Confirm); len(names) > 0 && !out.ReadOnly {
		return adminapi.ConfigApplyResponse{}, unconfirmed(&out, "nothing was applied, because the change disrupts running services. Services that you must confirm by name", names)
	}
	cmd := witness.Configure{Config: *cfg, BaseVersion: s.ConfigVersion, By: sign(ctx, in.By, "").by}
	if len(out.Losses) > 0 {
		cmd.ConfirmedLosses = in.Confirm
	}
	made, err := a.commit(ctx, s, cmd)
	if err != nil {
		return adminapi.ConfigApplyResponse{}, err
	}
	out.Meta, out.Applied, out.Version = a.meta(a.b.State()), true, made
	return out, nil
}

// sameLosses says whether two plans take the same from the same.
func sameLosses(a, b []host.Loss) bool {
	return slices.EqualFunc(a, b, func(x, y host.Loss) bool { return x.Kind == y.Kind && x.Name == y.Name && x.What == y.What })
}

// unconfirmed refuses a configuration, says what it would take from whom now, and how just that is
// confirmed. Without names it means all of them.
func unconfirmed(plan *adminapi.ConfigApplyResponse, why string, names []string) error {
	if len(names) == 0 {
		names = host.UnconfirmedLosses(plan.Losses, nil)
	}
	text := []string{why + ": " + cmp.Or(strings.Join(names, ", "), "none")}
	for _, l := range plan.Losses {
		text = append(text, fmt.Sprintf("  %s %s: %s", l.Kind, l.Name, l.Text))
	}
	if len(names) > 0 {
		text = append(text, fmt.Sprintf("Review the change with `witnessctl apply --dry-run`. "+
			"To confirm it, add --yes %s --base-version %d (in the API, the parameters `confirm` and `base`)", strings.Join(names, ","), plan.Version))
	}
	for i := range text {
		text[i] = escape.Line(text[i])
	}
	return &Error{Meta: plan.Meta, Code: entry.CodeRefused, Rule: api.RuleConfigConfirm, Message: strings.Join(text, "\n"), Losses: plan.Losses}
}

const (
	outcomePause = 200 * time.Millisecond
	outcomeAlone = 10 * time.Second // without a quorum: longer than an election takes
)

// commit brings a change of the configuration of s into the log, and returns its version.
func (a *API) commit(ctx context.Context, s *witness.State, c witness.Configure) (uint64, error) {
	var res witness.Result
	var err error
	entries := s.ConfigCommands(c, rand.Text())
	patient := a.b.NodeInfo().HasQuorum
	for i, cmd := range entries {
		if !patient {
			res, err = a.propose(ctx, cmd)
		} else if res, err = a.insist(ctx, cmd); unanswered(err) && i < len(entries)-1 {
			err = errorf(entry.CodeNoQuorum, "nothing was applied, because the witnesses lost their quorum during the change. "+
				"Apply the configuration again when the quorum is back")
		}
		if err != nil {
			return 0, err
		}
	}
	return res.ID, nil
}

// insist proposes a command that counts once until the log has answered. A slow log, or another
// leader, is no reason to leave somebody in doubt; only a majority that stays away is.
func (a *API) insist(ctx context.Context, cmd entry.Command) (witness.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, api.ConfigOutcomeTimeout)
	defer cancel()
	for {
		res, err := a.propose(ctx, cmd)
		if !unanswered(err) {
			return res, err
		}
		if res.Index != 0 && res.Err == nil { // the leader has applied it, and this witness lags
			return res, nil
		}
		select {
		case <-time.After(outcomePause):
		case <-ctx.Done():
		}
		if n := a.b.NodeInfo(); ctx.Err() != nil || n.TimeWithoutQuorum() > outcomeAlone {
			return res, errorf(entry.CodeNoQuorum, "the configuration may or may not have been applied, because no quorum responded in time. "+
				"It is safe to apply it again when the quorum is back")
		}
	}
}

func unanswered(err error) bool {
	return err != nil && (entry.ErrorCode(err) == entry.CodeNoQuorum || errors.Is(err, context.DeadlineExceeded))
}
