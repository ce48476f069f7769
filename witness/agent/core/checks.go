package core

import (
	"cmp"
	"errors"
	"math/bits"
	"time"

	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/api"
)

// minApplyLag is the shortest apply lag that is reported. A busy replica always has a little.
const minApplyLag = 4 * time.Second

func describeFailedCheck(err error) string {
	if errors.Is(err, driver.ErrRefused) || errors.Is(err, driver.ErrBusy) {
		return err.Error()
	}
	return "the service is not responding: " + err.Error()
}

// noteSignOfLife sets unchecked if a check has failed in a way that shows that the service is alive.
func (c *Core) noteSignOfLife(now time.Duration, err error) {
	c.unchecked = ""
	switch {
	case err == nil:
		c.busySince = 0
	case errors.Is(err, driver.ErrRefused):
		c.unchecked = c.trouble
	case errors.Is(err, driver.ErrBusy):
		c.busySince = cmp.Or(c.busySince, now)
		if now-c.busySince < c.BusyTimeout {
			c.unchecked = c.trouble
		}
	}
}

// serve evaluates a check of the primary. A primary that hangs or is unfit only reports that it is
// not ready. The witnesses ask it to step down if another member can take over, because stopping it
// gains nothing otherwise.
func (c *Core) serve(now time.Duration, t *term, answers bool) {
	s := c.status
	isHealthy := answers && s.IneligibleReason == ""
	if c.bad++; isHealthy || c.unchecked != "" {
		c.bad = 0
	}
	switch {
	case s.Idle:
		c.close(now, "the resource manager (Pacemaker) no longer wants to run the service on this host")
	case !answers:
	case s.Role != driver.RolePrimary:
		c.losePrimaryRole(now, t)
	default:
		t.phase = serving
		t.readOnly = false
		t.instance = s.Instance
		t.mode = c.replicationMode(now, t)
		t.alone = t.alone && t.mode == api.ModeAlone
	}
}

// replicationMode returns what the primary can promise about the writes that it acknowledges.
func (c *Core) replicationMode(now time.Duration, t *term) api.ReplicationMode {
	hasLease := t.epoch != 0 // A primary that is being adopted has not been through Promote yet.
	switch {
	case c.status.Sync == "":
		return ""
	case c.status.Sync == driver.InSync && hasLease && now >= t.aloneUntil:
		return api.ModeSync
	}
	return api.ModeAlone
}

// losePrimaryRole handles a primary that is found stopped or read-only.
func (c *Core) losePrimaryRole(now time.Duration, t *term) {
	s := c.status
	isStopped := s.Role == driver.RoleStopped
	isSameInstance := !isStopped && s.Instance != "" && s.Instance == t.instance
	switch {
	case c.answer.Maintenance && isSameInstance:
		t.phase = promoted
		t.readOnly = true
	case now < c.maintenanceUntil:
		t.stopped = isStopped
		c.close(now, "the service was stopped or restarted in maintenance mode")
	case isStopped:
		c.fail(now, "the service crashed or was stopped")
	case isSameInstance || s.Instance == "":
		c.fail(now, "the service no longer accepts writes")
	default:
		c.fail(now, "the service crashed or was restarted")
	}
}

// addDetails adds what the last check has found to a report.
func (c *Core) addDetails(now time.Duration, r *api.MemberReport) {
	s := c.status
	r.Maintenance = c.answer.Maintenance
	r.NoFailover = cut(s.NoFailover)
	r.Unreplicated = cut(s.Unreplicated)
	r.HasAllWrites = s.HasAllWrites
	for _, warning := range s.Warnings[:min(len(s.Warnings), api.MaxWarnings)] {
		r.Warnings = append(r.Warnings, cut(warning))
	}
	if t := c.term; t != nil {
		// A primary confirms the end of maintenance mode only when it has checked its service again.
		r.Maintenance = r.Maintenance || now < c.maintenanceUntil
		r.Unchecked = cut(c.unchecked)
		r.WritesBlocked = cut(s.WritesBlocked)
		r.Unreachable = s.Unreachable[:min(len(s.Unreachable), api.MaxUnreachable)]
		r.Failure = cut(t.failure)
		return
	}
	if !c.follows() {
		r.LinkError = cut(cmp.Or(c.linkError, s.LinkError))
	}
	if s.ApplyLag >= minApplyLag {
		// Every change of a report is written to the Raft log, so only powers of two are reported.
		seconds := uint64(min(s.ApplyLag/time.Second, api.MaxApplyLag))
		r.ApplyLag = 1 << (bits.Len64(seconds) - 1)
	}
}
