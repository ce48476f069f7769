//go:build linux

package pid1

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/image/update"
	"github.com/quorate/quorate/internal/retry"
)

const (
	// changeFile exists while new settings are on trial. The old settings stay on the disk until
	// the new ones are confirmed, so a reboot rolls the change back.
	changeFile = "change.yaml"

	// These constants limit the time that a request may allow for the confirmation.
	minTrialTimeout, maxTrialTimeout = 30 * time.Second, 30 * time.Minute
	// riskyChangeDelay is how long a witness may take to notice that it is disconnected. A change
	// that can disconnect the witness cannot be confirmed earlier.
	riskyChangeDelay = 10 * time.Second
)

// settingsTrial is a settings change that is rolled back unless it is confirmed in time. It holds
// everything that the rollback needs, and is stored in changeFile.
type settingsTrial struct {
	hw.Trial
	Before, After settings.Settings
	Was           netip.Addr // Was is the address of the witness before the change.

	appliedAt time.Time // appliedAt is zero until the machine has applied the new settings.
}

// toEvent returns the state of the trial as an entry for the event log.
func (c *settingsTrial) toEvent() update.Event {
	return update.Event{Step: c.State, Change: c.Change, By: c.By, Reason: c.Reason}
}

// settingsManager changes the settings of a running witness. Like "commit confirmed" on a router,
// it applies a change on trial, and rolls it back unless the operator confirms it in time. A wrong
// network setting therefore cannot lock the operator out.
type settingsManager struct {
	dir        string // dir contains the saved settings.
	queueEvent func(update.Event) error
	machine    interface {
		// currentNetwork returns the network settings that are in effect, including those from
		// DHCP, and the address of the witness.
		currentNetwork() (*settings.Settings, netip.Addr)
		// checkAddressesFree returns an error if another machine uses one of the addresses in next.
		checkAddressesFree(ctx context.Context, next *settings.Settings) error
		// applySettings puts next into effect, with the witness at the given address.
		applySettings(next *settings.Settings, address netip.Addr)
		// verifySettings tests the settings in effect that differ from before, and returns an error
		// for those that do not work.
		verifySettings(ctx context.Context, before *settings.Settings) error
	}

	mu        sync.Mutex
	saved     settings.Settings
	lastTrial *settingsTrial
}

func (c *settingsManager) hasPendingTrial() bool {
	return c.lastTrial != nil && c.lastTrial.State == hw.TrialPending
}

// describeSettings returns the configured settings (during a trial, the new ones), the discovered
// or default values of the other settings, and the state of the last trial.
func (c *settingsManager) describeSettings() hw.Settings {
	c.mu.Lock()
	defer c.mu.Unlock()
	discovered, _ := c.machine.currentNetwork()
	out := hw.Settings{Configured: c.saved.ToMap(), Discovered: discovered.ToMap()}
	if out.Discovered["ntp"] == "" {
		out.Discovered["ntp"] = strings.Join(defaultTimeServers, ", ")
	}
	if c.hasPendingTrial() {
		out.Configured = c.lastTrial.After.ToMap()
	}
	for name := range out.Configured {
		delete(out.Discovered, name)
	}
	if c.lastTrial != nil {
		out.Trial = new(c.lastTrial.Trial)
	}
	return out
}

// mergeWitnessSettings returns the current settings of a witness with the operator's overrides
// applied. It rejects changes to the settings that are fixed after setup. fromDHCP holds the values
// that DHCP has provided, and may be nil. The function may add an address to overrides.
func mergeWitnessSettings(
	current, fromDHCP *settings.Settings, overrides map[string]string,
) (*settings.Settings, error) {
	_, setsAddress := overrides["address"]
	setsOnlyGateway := !setsAddress && overrides["gateway"] != ""
	if setsOnlyGateway && len(current.Address) == 0 && fromDHCP != nil {
		// DHCP provides both the address and the gateway, or neither. A static gateway therefore
		// makes the leased address static too.
		overrides["address"] = fromDHCP.ToMap()["address"]
	}
	next, err := current.Merge(overrides)
	if next == nil {
		return nil, err
	}
	errs := settings.AsValidationErrors(err)
	for _, name := range []string{"name", "site", "join"} {
		if current.Differs(next, name) && errs.ForSetting(name) == "" {
			errs = append(errs, settings.ValidationError{
				Setting: name,
				Text: "this setting cannot be changed after setup. This machine is already set up as witness " +
					current.Name,
			})
		}
	}
	if len(current.Address) == 0 {
		next.InheritFromDHCP(fromDHCP)
	}
	return next, errs.Err()
}

// beginTrial validates a settings change and, unless the request is a dry run, starts its trial in
// the background. It returns a nil trial if the request changes nothing. Only one trial can be
// pending at a time.
func (c *settingsManager) beginTrial(ctx context.Context, request hw.SettingsChange) (*hw.Trial, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.hasPendingTrial() {
		return nil, fmt.Errorf("the appliance is still testing another settings change by %s. "+
			"Wait until that change is confirmed or rolled back. Pending change: %s",
			c.lastTrial.By, c.lastTrial.Change)
	}
	fromDHCP, oldAddr := c.machine.currentNetwork()
	next, err := mergeWitnessSettings(&c.saved, fromDHCP, request.Settings)
	if err != nil || c.saved.Diff(next) == "" {
		return nil, err
	}
	if err := c.machine.checkAddressesFree(ctx, next); err != nil {
		return nil, err
	}
	timeout := min(max(time.Duration(request.ConfirmTimeout)*time.Second, minTrialTimeout), maxTrialTimeout)
	trial := &settingsTrial{Before: c.saved, After: *next, Was: oldAddr, Trial: hw.Trial{
		ID: rand.Text(), State: hw.TrialPlanned, Change: c.saved.Diff(next), By: request.By, Timeout: timeout.Seconds(),
		Risky: c.saved.Differs(next, settings.DisruptiveNames...) || c.saved.Differs(next, "gateway"),
	}}
	newAddr := witnessAddressFor(next, oldAddr)
	if newAddr != oldAddr {
		trial.Address = newAddr.String()
	}
	if request.DryRun {
		return &trial.Trial, nil
	}
	trial.State = hw.TrialPending
	if err := saveYAML(filepath.Join(c.dir, changeFile), trial); err != nil {
		return nil, err
	}
	logf("testing the new settings that %s requested. The appliance rolls them back unless the change is confirmed "+
		"within %s. Change: %s", trial.By, timeout, trial.Change)
	c.lastTrial = trial
	go c.runTrial(ctx, trial, newAddr, timeout)
	return new(trial.Trial), nil
}

// runTrial applies the new settings, and rolls them back if the trial is still pending after the
// timeout. It first waits for the response to reach the operator, because the change may interrupt
// the connection.
func (c *settingsManager) runTrial(
	ctx context.Context, trial *settingsTrial, newAddr netip.Addr, timeout time.Duration,
) {
	if !retry.Sleep(ctx, responseTime) {
		return
	}
	c.mu.Lock()
	c.machine.applySettings(&trial.After, newAddr)
	trial.appliedAt = time.Now()
	c.mu.Unlock()
	if !retry.Sleep(ctx, timeout) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if trial.State == hw.TrialPending {
		err := c.machine.verifySettings(ctx, &trial.Before)
		if err == nil {
			err = errors.New("no client confirmed in time that the new settings work")
		}
		trial.Reason = settings.FormatError(err)
		c.machine.applySettings(&trial.Before, trial.Was)
		c.finishTrial(trial, hw.TrialRolledBack)
	}
}

// confirmTrial makes a pending change permanent if the new settings have been in effect for long
// enough and pass verification. Otherwise the trial stays pending, and its Reason explains why. The
// function returns the state of the trial, or an error if id is not that of the last trial.
func (c *settingsManager) confirmTrial(ctx context.Context, id string) (*hw.Trial, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	trial := c.lastTrial
	if trial == nil || trial.ID != id {
		return nil, errors.New("this settings change is no longer waiting for confirmation. " +
			"Run `witnessctl events` to see whether the change was kept or rolled back")
	}
	if !c.hasPendingTrial() {
		return new(trial.Trial), nil
	}
	err := errors.New("the new settings are still being tested and cannot be confirmed yet")
	if !trial.appliedAt.IsZero() && (!trial.Risky || time.Since(trial.appliedAt) >= riskyChangeDelay) {
		err = c.machine.verifySettings(ctx, &trial.Before)
	}
	if err == nil {
		err = saveYAML(filepath.Join(c.dir, settingsFile), &trial.After)
	}
	if err != nil {
		trial.Reason = settings.FormatError(err)
	} else {
		c.saved = trial.After
		trial.Reason = ""
		c.finishTrial(trial, hw.TrialConfirmed)
	}
	return new(trial.Trial), nil
}

// finishTrial sets the final state of a trial, queues it for the event log, and removes changeFile.
func (c *settingsManager) finishTrial(trial *settingsTrial, state string) {
	trial.State = state
	if state == hw.TrialConfirmed {
		logf("the new settings are confirmed and saved")
	} else {
		logf("the new settings were rolled back. Reason: %s", trial.Reason)
	}
	queueErr := c.queueEvent(trial.toEvent())
	removeErr := os.Remove(filepath.Join(c.dir, changeFile))
	syncErr := syncAndClose(os.Open(c.dir))
	logIfError("the outcome of the settings change may be missing from the event log",
		errors.Join(queueErr, removeErr, syncErr))
}

// applySavedSettings puts the saved settings into effect at boot, and finishes a trial that the
// reboot has interrupted. That trial counts as confirmed if its settings had already been saved.
// Otherwise it is rolled back, and the witness returns to its previous address.
func (c *settingsManager) applySavedSettings() {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, address := c.machine.currentNetwork()
	trial := &settingsTrial{}
	raw, err := os.ReadFile(filepath.Join(c.dir, changeFile))
	if err == nil {
		err = yaml.Unmarshal(raw, trial)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		logf("a reboot interrupted a settings change, and the record of that change is unreadable. The appliance "+
			"uses the last saved settings. Check whether they include the change, and repeat it if they do not. "+
			"Cause: %v", err)
	case c.saved.Diff(&trial.After) == "":
		c.lastTrial = trial
		defer c.finishTrial(trial, hw.TrialConfirmed)
	default:
		c.lastTrial = trial
		address = trial.Was
		trial.Reason = "the machine rebooted before the change was confirmed"
		defer c.finishTrial(trial, hw.TrialRolledBack)
	}
	c.machine.applySettings(&c.saved, witnessAddressFor(&c.saved, address))
}

// witnessAddressFor returns the address that the witness has under the settings s. It keeps the
// previous address unless s has static addresses that do not include it, and then prefers one of
// the same IP family. Only the operator can therefore move a witness, and DHCP never does.
func witnessAddressFor(s *settings.Settings, previous netip.Addr) netip.Addr {
	if !previous.IsValid() || len(s.Address) == 0 || s.HasAddress(previous) {
		return previous
	}
	for _, p := range s.Address {
		if p.Addr().Is4() == previous.Is4() {
			return p.Addr()
		}
	}
	return s.Address[0].Addr()
}
