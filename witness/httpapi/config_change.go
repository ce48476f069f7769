package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"quorate/witness"
	"quorate/witness/escape"
	"quorate/witness/manifest"
)

// changeTries is how often a change is made anew because somebody else was faster: of several at once
// one gets through each time.
const changeTries = 50

// change makes another configuration of the one that holds. What was merged with it, and compared to
// it, is the base of the entry; if another one holds by then the change is made to that.
func (a *API) change(ctx context.Context, in *ChangeInput, edit func(current *witness.Config) (*witness.Config, manifest.Faults)) (Applied, error) {
	var meant *[]witness.Loss
	for try := 1; ; try++ {
		out, err := a.changeOnce(ctx, in, &meant, edit)
		if witness.ErrorCode(err) != witness.CodeConflict || in.Base != 0 || try == changeTries {
			return out, err
		}
		if _, err := a.read(ctx, true); err != nil { // the state with the change of the other one
			return out, err
		}
	}
}

// changeOnce makes a change of the configuration that holds now. Names that were given confirm what is
// lost at the first try, or at the version in Base, and not what somebody else has added since.
func (a *API) changeOnce(ctx context.Context, in *ChangeInput, meant **[]witness.Loss, edit func(current *witness.Config) (*witness.Config, manifest.Faults)) (Applied, error) {
	s := a.b.State()
	cfg, faults := edit(s.Config)
	if cfg == nil {
		return Applied{}, &Error{Meta: a.meta(s), Code: witness.CodeInvalid, Message: "nothing is applied: " + faults.Error(), Faults: faults}
	}
	stale := in.Base != 0 && in.Base != s.ConfigVersion
	if stale && len(in.Confirm) == 0 {
		return Applied{}, errorf(witness.CodeConflict, "the configuration is at version %d, yours is based on %d: look at `witnessctl apply --dry-run` and apply again", s.ConfigVersion, in.Base)
	}
	cfg, err := a.seal(ctx, cfg)
	if err != nil {
		return Applied{}, err
	}
	out := Applied{Meta: a.meta(s), Version: s.ConfigVersion, Changes: append([]manifest.Change{}, manifest.Diff(s.Config, cfg)...)}
	if len(out.Changes) > 0 {
		if refused := witness.PreviewConfigure(s, cfg); refused != nil {
			return Applied{}, refused
		}
	}
	out.Losses = append([]witness.Loss{}, s.Losses(cfg)...)
	if in.DryRun || len(out.Changes) == 0 && s.ConfigVersion != 0 {
		return out, nil
	}
	if *meant == nil {
		*meant = &out.Losses
	}
	if stale || !sameLosses(**meant, out.Losses) {
		return Applied{}, unconfirmed(&out, "the configuration has changed since this was confirmed, so nothing is applied", nil)
	}
	if names := witness.Unconfirmed(out.Losses, in.Confirm); len(names) > 0 && !out.ReadOnly {
		return Applied{}, unconfirmed(&out, "nothing is applied: it takes something from what runs now, so each name has to be confirmed", names)
	}
	cmd := witness.Configure{Config: *cfg, Base: s.ConfigVersion, By: a.signed(ctx, in.By, "")}
	if s.Level >= 2 && len(out.Losses) > 0 {
		cmd.Confirmed = in.Confirm
	}
	version, err := a.commit(ctx, s, cmd)
	if err != nil {
		return Applied{}, err
	}
	out.Meta, out.Applied, out.Version = a.meta(a.b.State()), true, version
	return out, nil
}

// sameLosses says whether two plans take the same from the same.
func sameLosses(a, b []witness.Loss) bool {
	return slices.EqualFunc(a, b, func(x, y witness.Loss) bool { return x.Kind == y.Kind && x.Name == y.Name && x.What == y.What })
}

// unconfirmed refuses a configuration, says what it would take from whom now, and how just that is
// confirmed. Without names it means all of them.
func unconfirmed(plan *Applied, why string, names []string) error {
	if len(names) == 0 {
		names = witness.Unconfirmed(plan.Losses, nil)
	}
	text := []string{why + ": " + cmp.Or(strings.Join(names, ", "), "nobody loses anything by it now")}
	for _, l := range plan.Losses {
		text = append(text, fmt.Sprintf("  %s %s: %s", l.Kind, l.Name, l.Text))
	}
	if len(names) > 0 {
		text = append(text, fmt.Sprintf("`witnessctl apply --dry-run` shows the plan; --yes %s --base %d confirms it (confirm= and base= in the API)", strings.Join(names, ","), plan.Version))
	}
	for i := range text {
		text[i] = escape.Line(text[i])
	}
	return &Error{Meta: plan.Meta, Code: witness.CodeRefused, Rule: witness.RuleConfirm, Message: strings.Join(text, "\n"), Losses: plan.Losses}
}
