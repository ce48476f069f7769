package httpapi

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
)

// getHardware returns the full hardware report of this machine. The status has only a one-line
// summary.
func (a *API) getHardware(context.Context, *struct{}) (adminapi.HardwareBody, error) {
	return adminapi.HardwareBody{Report: a.opts.Hardware()}, nil
}

// Updater installs new versions on an appliance, which is a witness that runs as a whole machine.
type Updater interface {
	// WriteChunk adds a chunk to the uploaded update. Offset 0 starts a new upload.
	WriteChunk(offset int64, piece []byte) error
	// Install makes the machine verify the update, and returns the new version. If the update is
	// valid, the machine restarts with it shortly afterward. The outcome is recorded in the Raft
	// log under the name by.
	Install(ctx context.Context, by string) (string, error)
}

type updateInput struct {
	Offset  int64  `query:"offset" minimum:"0" doc:"byte offset of this chunk; 0 starts a new upload"`
	RawBody []byte `contentType:"application/octet-stream" doc:"chunk of the update file, at most 1 MiB"`
}

// putUpdate stores one chunk of an appliance update.
func (a *API) putUpdate(_ context.Context, in *updateInput) (api.UpdateBody, error) {
	return api.UpdateBody{}, a.opts.Updater.WriteChunk(in.Offset, in.RawBody)
}

// installUpdate verifies and installs the uploaded update, after which the appliance restarts.
func (a *API) installUpdate(ctx context.Context, _ *struct{}) (api.UpdateBody, error) {
	by := resolveAuthor(ctx, "", "").by
	v, err := a.opts.Updater.Install(ctx, by)
	if err == nil {
		a.log.Warn("installed a new version, and the appliance is restarting", "version", v, "by", by)
	}
	return api.UpdateBody{Version: v}, err
}

// Appliance manages the settings of a witness that runs as a whole machine. New settings start as a
// trial, and are reverted unless they are confirmed. Refusals are of type *entry.Error.
type Appliance interface {
	// Settings returns the settings that are in use.
	Settings(ctx context.Context) (*hw.Settings, error)
	// ChangeSettings starts a trial of new settings. It returns nil if nothing would change.
	ChangeSettings(ctx context.Context, c hw.SettingsChange) (*hw.Trial, error)
	// ConfirmSettings makes the settings of a trial permanent if the machine finds no problem. The
	// returned trial states the outcome.
	ConfirmSettings(ctx context.Context, id string) (*hw.Trial, error)
}

// defaultConfirmTimeout is the time in seconds after which unconfirmed settings are reverted.
const defaultConfirmTimeout = 180

// wrapTrialHandler adapts a function that returns a settings trial to a handler with JSON bodies.
func wrapTrialHandler[I any](
	f func(context.Context, *I) (*hw.Trial, error),
) func(context.Context, *body[I]) (adminapi.SettingsTrialBody, error) {
	return func(ctx context.Context, in *body[I]) (adminapi.SettingsTrialBody, error) {
		t, err := f(ctx, &in.Body)
		return adminapi.SettingsTrialBody{Trial: t}, err
	}
}

func (a *API) getApplianceSettings(ctx context.Context, _ *struct{}) (adminapi.ApplianceBody, error) {
	s, err := a.opts.Appliance.Settings(ctx)
	if err != nil {
		return adminapi.ApplianceBody{}, err
	}
	return adminapi.ApplianceBody{Settings: *s}, nil
}

// changeSettings starts a trial of new appliance settings. It previews the change, and refuses it
// if it could cost the witnesses their quorum. It then records the trial in the Raft log, hands
// over the Raft leadership if the change is risky, and applies the settings. The machine records
// the outcome of the trial later.
//
// A change is risky if it can disconnect this witness from the network. Only one witness at a time
// may try such a change, which RiskDuration in the record ensures.
func (a *API) changeSettings(ctx context.Context, in *api.SettingsRequest) (*hw.Trial, error) {
	c := hw.SettingsChange{
		Settings:       in.Settings,
		By:             resolveAuthor(ctx, "", "").by,
		ConfirmTimeout: cmp.Or(in.ConfirmTimeout, defaultConfirmTimeout),
		DryRun:         true,
	}
	preview, err := a.opts.Appliance.ChangeSettings(ctx, c)
	if preview == nil {
		return nil, err
	}
	n := a.backend.NodeInfo()
	// This check also protects a witness that is off, and so cannot defend its address.
	if owner := n.witnessWithIP(preview.Address); owner != "" && owner != n.Name {
		return nil, &entry.Error{
			Code: entry.CodeRefused,
			Rule: "settings.address",
			Msg:  preview.Address + " is already the address of witness " + owner + ". Use another address",
		}
	}
	if preview.Address != "" && !n.othersHaveQuorum() {
		return nil, &entry.Error{
			Code: entry.CodeRefused,
			Rule: "settings.move",
			Msg: "cannot change the address of " + n.Name + ". The change disconnects this witness briefly, " +
				"and the remaining witnesses could not keep a quorum. Bring all other witnesses back up first",
		}
	}
	if unhealthy := n.firstUnhealthyPeer(); preview.Risky && !in.Force && unhealthy != "" {
		return nil, &entry.Error{
			Code: entry.CodeRefused,
			Rule: "settings.spare",
			Msg: "witness " + unhealthy + " is down or unhealthy. This change could disconnect " + n.Name +
				" too, and the witnesses could then lose quorum. Wait for " + unhealthy +
				" to recover, or use --force",
		}
	}
	if in.DryRun {
		return preview, nil
	}
	record := membership.ApplianceSettingsChange{Node: n.Name, Step: hw.TrialPending, Change: preview.Change, By: c.By}
	if preview.Risky {
		// The extra minute is for reverting the settings.
		record.RiskDuration = time.Duration(preview.Timeout)*time.Second + time.Minute
	}
	if _, err := a.propose(ctx, record); err != nil {
		return nil, err
	}
	if preview.Risky && n.Leader == n.Name && len(n.Witnesses) > 1 {
		if err := a.opts.Membership.TransferLeadership(ctx, ""); err != nil {
			a.log.Warn("cannot transfer the Raft leadership before applying the new appliance settings. If the "+
				"settings disconnect this witness, the other witnesses must elect a new leader", "err", err)
		}
	}
	c.DryRun = false
	t, err := a.opts.Appliance.ChangeSettings(ctx, c)
	if err != nil {
		record.Step = hw.TrialRolledBack
		record.Reason = err.Error()
		record.RiskDuration = 0
		_, _ = a.propose(ctx, record) // The client receives the error even if this entry is lost.
	}
	return t, err
}

// confirmSettings makes the settings of a trial permanent. If the witness is not healthy with them,
// it returns the trial still pending, with the reason.
func (a *API) confirmSettings(ctx context.Context, in *api.ConfirmSettingsRequest) (*hw.Trial, error) {
	s, err := a.opts.Appliance.Settings(ctx)
	if err != nil {
		return nil, err
	}
	if t := s.Trial; t != nil && t.ID == in.ID && t.State == hw.TrialPending {
		if problem := a.checkHealthyOnTrial(ctx, t, in.Force); problem != nil {
			t.Reason = problem.Error()
			return t, nil
		}
		t.Reason = ""
	}
	t, err := a.opts.Appliance.ConfirmSettings(ctx, in.ID)
	if err == nil && t.Risky && t.State != hw.TrialPending {
		a.awaitTrialOutcome(ctx)
	}
	return t, err
}

// awaitTrialOutcome waits briefly until the Raft log records the end of this witness's risky
// change, so that the next witness can be changed at once.
func (a *API) awaitTrialOutcome(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	// A timeout is harmless, because the settings are kept anyway.
	_ = a.awaitState(ctx, func(s *witness.State) bool {
		return s.RiskyChange == nil || s.RiskyChange.Node != a.backend.NodeInfo().Name
	})
}

// checkHealthyOnTrial returns an error if the witness is not reliable with the settings of a trial.
// It needs a quorum, and the other witnesses must have accepted a new address. After any other
// risky change, it must also reach all voters, unless force is set.
func (a *API) checkHealthyOnTrial(ctx context.Context, t *hw.Trial, force bool) error {
	_, err := a.readState(ctx, true)
	// A change of address does not require all voters, because it could not be undone without them
	// either.
	needsAllVoters := t.Risky && t.Address == "" && !force
	switch n := a.backend.NodeInfo(); {
	case err != nil || !n.HasQuorum:
		return errors.New("the witness cannot reach a quorum")
	case t.Address != "" && n.witnessWithIP(t.Address) != n.Name:
		return errors.New("the other witnesses have not accepted the address " + t.Address + " yet")
	case needsAllVoters && n.firstUnhealthyPeer() != "":
		return errors.New("the reconfigured witness has no healthy connection to " + n.firstUnhealthyPeer())
	}
	return nil
}
