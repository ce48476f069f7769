package pairs

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/host"
)

// outcome records one fault of a campaign: what was done, what was forecast and what was observed.
type outcome struct {
	task            string
	fault           Fault
	fencing         string
	primary, victim string
	// brief means that the fault ended at a random moment, possibly during the failover.
	brief        bool
	began, ended time.Time

	// epoch, the cluster's promotion counter, and the witnesses' forecast were read immediately
	// before the fault.
	epoch    uint64
	forecast forecast.Scenario

	// successor is the standby if it was promoted while the fault lasted.
	successor string
	// resumed means that the expected primary acknowledged a write while the fault lasted.
	resumed bool
	// release is how the last epoch had ended when that write was seen.
	release *api.Release
	// lost is the number of acknowledged rows that were gone after the repair.
	lost int
	// poweredOff lists the members whose hosts were powered off, according to their BMCs.
	poweredOff []string
	// victimOff means that the victim's BMC reported "Off" when release was read.
	victimOff bool
	// bystanderStopped means that the server of the other member did not survive the fault.
	bystanderStopped bool
}

// losesPrimary reports whether the fault keeps the primary from continuing.
func (o *outcome) losesPrimary() bool {
	return o.victim == o.primary && o.fault.Effect != Harmless
}

// decidesForecast reports whether the fault lasted long enough to confirm or refute the forecast.
func (o *outcome) decidesForecast() bool {
	return o.losesPrimary() && (!o.brief || o.successor != "")
}

// findViolations compares the observations with the forecast and with the rules for fencing, and
// describes each mismatch. [Pair.CheckInvariants] checks the other invariants: a single writer, and
// no loss in synchronous mode.
func (o *outcome) findViolations() []string {
	var found []string
	report := func(format string, args ...any) { found = append(found, fmt.Sprintf(format, args...)) }

	for _, member := range o.poweredOff {
		switch {
		case member != o.victim || o.fault.Effect != LosesHost:
			report("the healthy host of %s was powered off", member)
		case o.fencing == cluster.FencingSelf:
			report("the host of %s was powered off although the cluster uses self-fencing", member)
		}
	}
	if o.release != nil && host.Evidence(o.release.Evidence).ConfirmsPowerOff() && !o.victimOff {
		report("the witnesses have recorded that %s is off, but its BMC reports that it is on", o.victim)
	}
	if o.bystanderStopped {
		report("the healthy server of the other member was stopped")
	}

	isAutomatic := o.forecast.Outcome == forecast.Automatic
	switch {
	case o.successor != "" && !o.losesPrimary():
		report("%s was promoted although the primary was healthy", o.successor)
	case o.successor != "" && !isAutomatic:
		report("%s was promoted although the forecast required an operator", o.successor)
	case o.successor != "" && !slices.Contains(o.forecast.Candidates, o.successor):
		report("%s was promoted, but the forecast named %v", o.successor, o.forecast.Candidates)
	case o.brief || o.resumed:
	case !o.losesPrimary():
		report("the healthy primary has stopped accepting writes")
	case isAutomatic:
		report("the standby has accepted no write although an automatic failover was forecast")
	}

	// The forecast names the evidence only for the failure that its scenario describes exactly.
	if o.fault.Scenario != "" && o.resumed && o.losesPrimary() {
		if r := o.release; r == nil || r.Epoch != o.epoch || host.Evidence(r.Evidence) != o.forecast.Evidence {
			report("the forecast named the evidence %s, but epoch %d ended with %+v", o.forecast.Evidence, o.epoch, r)
		}
	}

	isLossless := o.forecast.Loss != nil && *o.forecast.Loss == 0
	switch {
	case o.lost == 0:
	case isLossless:
		report("%d acknowledged rows were lost although no loss was forecast", o.lost)
	case o.fault.Planned || !o.losesPrimary():
		report("%d acknowledged rows were lost although the primary did not fail", o.lost)
	}
	return found
}
