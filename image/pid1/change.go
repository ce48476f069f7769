//go:build linux

package pid1

import (
	"cmp"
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
	// changeFile is there while settings are tried. The old ones stay on the disk until the new
	// ones are confirmed, so a machine that starts again has gone back.
	changeFile = "change.yaml"

	shortestTrial, longestTrial = 30 * time.Second, 30 * time.Minute
	// riskTime is how long a witness may take to notice that it is cut off.
	riskTime = 10 * time.Second
)

// change is a trial, and what it takes to undo it.
type change struct {
	hw.Trial
	Before, After settings.Settings
	Was           netip.Addr // of the witness

	used time.Time // when the machine took the settings
}

func (c *change) note() update.Event {
	return update.Event{Step: c.State, Change: c.Change, By: c.By, Reason: c.Reason}
}

// changes tries settings for the owner, as routers do with a commit that has to be confirmed.
type changes struct {
	dir     string // of the kept settings
	tell    func(update.Event) error
	machine interface {
		// now returns what the network has given, and the address of the witness.
		now() (*settings.Settings, netip.Addr)
		// free refuses settings with an address that another machine has.
		free(ctx context.Context, next *settings.Settings) error
		// use takes settings, with which the witness has that address.
		use(next *settings.Settings, address netip.Addr)
		// works says what does not, of all that is different from before.
		works(ctx context.Context, before *settings.Settings) error
	}

	mu   sync.Mutex
	kept settings.Settings
	last *change
}

func (c *changes) open() bool { return c.last != nil && c.last.State == hw.TrialPending }

func (c *changes) show() hw.Settings {
	c.mu.Lock()
	defer c.mu.Unlock()
	found, _ := c.machine.now()
	out := hw.Settings{Configured: c.kept.ToMap(), Discovered: found.ToMap()}
	out.Discovered["ntp"] = cmp.Or(out.Discovered["ntp"], strings.Join(pool, ", "))
	if c.open() {
		out.Configured = c.last.After.ToMap()
	}
	for name := range out.Configured {
		delete(out.Discovered, name)
	}
	if c.last != nil {
		out.Trial = new(c.last.Trial)
	}
	return out
}

// revise returns the settings of a witness with what its owner names. given is what DHCP has told.
func revise(s, given *settings.Settings, named map[string]string) (*settings.Settings, error) {
	if _, both := named["address"]; !both && named["gateway"] != "" && len(s.Address) == 0 && given != nil {
		named["address"] = given.ToMap()["address"] // DHCP tells both, or none
	}
	next, err := s.Merge(named)
	if next == nil {
		return nil, err
	}
	faults := settings.AsValidationErrors(err)
	for _, name := range []string{"name", "site", "join"} {
		if s.Differs(next, name) && faults.ForSetting(name) == "" {
			faults = append(faults, settings.ValidationError{Setting: name, Text: "this setting cannot be changed after setup. This machine is already set up as witness " + s.Name})
		}
	}
	if len(s.Address) == 0 {
		next.InheritFromDHCP(given)
	}
	return next, faults.Err()
}

// begin checks a change, and has it tried as soon as the answer is out. It returns nil if nothing is different.
func (c *changes) begin(ctx context.Context, order hw.SettingsChange) (*hw.Trial, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.open() {
		return nil, fmt.Errorf("%s is already testing another settings change (%s). Wait until that change is confirmed or rolled back", c.last.By, c.last.Change)
	}
	given, was := c.machine.now()
	next, err := revise(&c.kept, given, order.Named)
	if err != nil || c.kept.Diff(next) == "" {
		return nil, err
	}
	if err := c.machine.free(ctx, next); err != nil {
		return nil, err
	}
	limit := min(max(time.Duration(order.Limit)*time.Second, shortestTrial), longestTrial)
	t := &change{Before: c.kept, After: *next, Was: was, Trial: hw.Trial{
		ID: rand.Text(), State: hw.TrialPlanned, Change: c.kept.Diff(next), By: order.By, Timeout: limit.Seconds(),
		Risky: c.kept.Differs(next, settings.DisruptiveNames...) || c.kept.Differs(next, "gateway"),
	}}
	to := addressWith(next, was)
	if to != was {
		t.Address = to.String()
	}
	if order.DryRun {
		return &t.Trial, nil
	}
	t.State = hw.TrialPending
	if err := save(filepath.Join(c.dir, changeFile), t); err != nil {
		return nil, err
	}
	say("%s requested new settings, which are now tested for up to %s: %s", t.By, limit, t.Change)
	c.last = t
	go c.try(ctx, t, to, limit)
	return new(t.Trial), nil
}

func (c *changes) try(ctx context.Context, t *change, to netip.Addr, limit time.Duration) {
	if !retry.Sleep(ctx, answerTime) {
		return
	}
	c.mu.Lock()
	c.machine.use(&t.After, to)
	t.used = time.Now()
	c.mu.Unlock()
	if !retry.Sleep(ctx, limit) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if t.State == hw.TrialPending {
		t.Reason = settings.FormatError(cmp.Or(c.machine.works(ctx, &t.Before), errors.New("the change was not confirmed in time")))
		c.machine.use(&t.Before, t.Was)
		c.end(t, hw.TrialRolledBack)
	}
}

// confirm keeps a change if the machine finds no fault in it; the trial says what became of it.
func (c *changes) confirm(ctx context.Context, id string) (*hw.Trial, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.last
	if t == nil || t.ID != id {
		return nil, errors.New("this settings change is not waiting for confirmation. Run `witnessctl events` to see its outcome")
	}
	if !c.open() {
		return new(t.Trial), nil
	}
	err := errors.New("the new settings are still being tested and cannot be confirmed yet")
	if !t.used.IsZero() && (!t.Risky || time.Since(t.used) >= riskTime) {
		err = c.machine.works(ctx, &t.Before)
	}
	if err == nil {
		err = save(filepath.Join(c.dir, settingsFile), &t.After)
	}
	if err != nil {
		t.Reason = settings.FormatError(err)
	} else {
		c.kept, t.Reason = t.After, ""
		c.end(t, hw.TrialConfirmed)
	}
	return new(t.Trial), nil
}

func (c *changes) end(t *change, state string) {
	if t.State = state; state == hw.TrialConfirmed {
		say("the new settings are confirmed and saved")
	} else {
		say("the new settings were rolled back: %s", t.Reason)
	}
	sayFault("cannot finish recording the settings change, so its outcome may be missing from the event log", errors.Join(c.tell(t.note()), os.Remove(filepath.Join(c.dir, changeFile)), flush(os.Open(c.dir))))
}

// start takes the kept settings, and ends a trial that the last start has left open.
func (c *changes) start() {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, was := c.machine.now()
	t := &change{}
	raw, err := os.ReadFile(filepath.Join(c.dir, changeFile))
	if err == nil {
		err = yaml.Unmarshal(raw, t)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		say("cannot read the unconfirmed settings change from before the reboot: %v", err)
	case c.kept.Diff(&t.After) == "":
		c.last = t
		defer c.end(t, hw.TrialConfirmed)
	default:
		c.last, was, t.Reason = t, t.Was, "the machine rebooted before the change was confirmed"
		defer c.end(t, hw.TrialRolledBack)
	}
	c.machine.use(&c.kept, addressWith(&c.kept, was))
}

// addressWith returns the address that a witness has with these settings. Only its owner moves it, never DHCP.
func addressWith(s *settings.Settings, was netip.Addr) netip.Addr {
	if !was.IsValid() || len(s.Address) == 0 || s.HasAddress(was) {
		return was
	}
	for _, p := range s.Address {
		if p.Addr().Is4() == was.Is4() {
			return p.Addr()
		}
	}
	return s.Address[0].Addr()
}
