package httpapi

import (
	"cmp"
	"context"
	"time"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
)

// hardware is all that is known of the machine; the status has it in one line.
func (a *API) hardware(context.Context, *struct{}) (adminapi.HardwareBody, error) {
	return adminapi.HardwareBody{Report: a.opts.Hardware()}, nil
}

// Updater takes new versions of a witness that is a whole machine.
type Updater interface {
	// WriteChunk adds a piece to what has come of an update; with offset 0 it begins anew.
	WriteChunk(offset int64, piece []byte) error
	// Install lets the machine check the update. If it is good, the machine starts it
	// in a moment. It returns the new version. What becomes of it gets into the log, in
	// the name of whoever has brought it.
	Install(ctx context.Context, by string) (string, error)
}

type updateInput struct {
	Offset  int64  `query:"offset" minimum:"0" doc:"byte offset of this chunk; 0 starts a new upload"`
	RawBody []byte `contentType:"application/octet-stream" doc:"chunk of the update file, at most 1 MiB"`
}

func (a *API) putUpdate(_ context.Context, in *updateInput) (api.UpdateBody, error) {
	return api.UpdateBody{}, a.opts.Updater.WriteChunk(in.Offset, in.RawBody)
}

func (a *API) installUpdate(ctx context.Context, _ *struct{}) (api.UpdateBody, error) {
	by := sign(ctx, "", "").by
	v, err := a.opts.Updater.Install(ctx, by)
	if err == nil {
		a.log.Warn("installed a new version, and the appliance is restarting", "version", v, "by", by)
	}
	return api.UpdateBody{Version: v}, err
}

// Appliance has the settings of a witness that is a whole machine. Refusals are a *witness.Error.
type Appliance interface {
	// Settings returns those in use.
	Settings(ctx context.Context) (*hw.Settings, error)
	// ChangeSettings has settings tried; nil if nothing is different.
	ChangeSettings(ctx context.Context, c hw.SettingsChange) (*hw.Trial, error)
	// ConfirmSettings has them kept if the machine finds no fault; the trial says what became of them.
	ConfirmSettings(ctx context.Context, id string) (*hw.Trial, error)
}

const trialLimit = 180 // seconds

func trial[I any](f func(context.Context, *I) (*hw.Trial, error)) func(context.Context, *body[I]) (adminapi.SettingsTrialBody, error) {
	return func(ctx context.Context, in *body[I]) (adminapi.SettingsTrialBody, error) {
		t, err := f(ctx, &in.Body)
		return adminapi.SettingsTrialBody{Trial: t}, err
	}
}

func (a *API) settings(ctx context.Context, _ *struct{}) (adminapi.ApplianceBody, error) {
	s, err := a.opts.Appliance.Settings(ctx)
	if err != nil {
		return adminapi.ApplianceBody{}, err
	}
	return adminapi.ApplianceBody{Settings: *s}, nil
}

// changeSettings plans, records and executes; the machine records the outcome.
func (a *API) changeSettings(ctx context.Context, in *api.SettingsRequest) (*hw.Trial, error) {
	c := hw.SettingsChange{Named: in.Settings, By: sign(ctx, "", "").by, Limit: cmp.Or(in.ConfirmTimeout, trialLimit), DryRun: true}
	plan, err := a.opts.Appliance.ChangeSettings(ctx, c)
	if plan == nil {
		return nil, err
	}
	n := a.b.NodeInfo()
	if owner := n.memberAt(plan.Address); owner != "" && owner != n.Name { // also one that is off, and cannot say so
		return nil, &entry.Error{Code: entry.CodeRefused, Rule: "settings.address", Msg: plan.Address + " is already the address of witness " + owner + ". Use another address"}
	}
	if plan.Address != "" && !n.spared() {
		return nil, &entry.Error{Code: entry.CodeRefused, Rule: "settings.move", Msg: "cannot change the address of " + n.Name + ". The other witnesses would have no quorum while it is disconnected. Bring all other witnesses back up first"}
	}
	if away := n.away(); plan.Risky && !in.Force && away != "" {
		return nil, &entry.Error{Code: entry.CodeRefused, Rule: "settings.spare", Msg: "this change could disconnect " + n.Name + " while " + away + " is down or unhealthy. The witnesses could then lose quorum. Wait for " + away + " to recover, or use --force"}
	}
	if in.DryRun {
		return plan, nil
	}
	news := membership.ApplianceSettingsChange{Node: n.Name, Step: hw.TrialPending, Change: plan.Change, By: c.By}
	if plan.Risky {
		news.RiskDuration = time.Duration(plan.Timeout)*time.Second + time.Minute // and for the way back
	}
	if _, err := a.propose(ctx, news); err != nil {
		return nil, err
	}
	if plan.Risky && n.Leader == n.Name && len(n.Witnesses) > 1 {
		if err := a.opts.Membership.TransferLeadership(ctx, ""); err != nil {
			a.log.Warn("cannot transfer the Raft leadership before testing the new settings", "err", err)
		}
	}
	c.DryRun = false
	t, err := a.opts.Appliance.ChangeSettings(ctx, c)
	if err != nil {
		news.Step, news.Reason, news.RiskDuration = hw.TrialRolledBack, err.Error(), 0
		_, _ = a.propose(ctx, news) // whoever asked hears it anyway
	}
	return t, err
}

func (a *API) confirmSettings(ctx context.Context, in *api.ConfirmSettingsRequest) (*hw.Trial, error) {
	s, err := a.opts.Appliance.Settings(ctx)
	if err != nil {
		return nil, err
	}
	if t := s.Trial; t != nil && t.ID == in.ID && t.State == hw.TrialPending {
		if t.Reason = a.unwell(ctx, t, in.Force); t.Reason != "" {
			return t, nil
		}
	}
	t, err := a.opts.Appliance.ConfirmSettings(ctx, in.ID)
	if err == nil && t.Risky && t.State != hw.TrialPending {
		a.awaitOutcome(ctx)
	}
	return t, err
}

// awaitOutcome gives the news of the machine some time to get into the log, so that the next witness can be changed at once.
func (a *API) awaitOutcome(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	_ = a.until(ctx, func(s *witness.State) bool { return s.RiskyChange == nil || s.RiskyChange.Node != a.b.NodeInfo().Name }) // the change is kept anyway
}

// unwell says why the witness cannot be relied on with the settings of a trial, or "".
func (a *API) unwell(ctx context.Context, t *hw.Trial, force bool) string {
	_, err := a.read(ctx, true)
	switch n := a.b.NodeInfo(); {
	case err != nil || !n.HasQuorum:
		return "the witness cannot reach a quorum"
	case t.Address != "" && n.memberAt(t.Address) != n.Name:
		return "the other witnesses have not accepted the address " + t.Address + " yet"
	case t.Risky && t.Address == "" && !force && n.away() != "": // a move could not be undone without that one
		return "the witness has no healthy connection to " + n.away()
	}
	return ""
}
