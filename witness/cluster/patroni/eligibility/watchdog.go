package eligibility

import (
	"errors"
	"fmt"
	"strings"
)

// WatchdogTag is the tag under which a member publishes the watchdog section of its patroni.yml.
// The tag should be a YAML alias of that section, so that the two cannot differ.
const WatchdogTag = "quorate_watchdog"

// minSafetyMargin is Patroni's default safety_margin in seconds. A failsafe call can take 4 s
// before the watchdog is fed. With a smaller margin the watchdog could fire after the TTL for
// which a standby waits.
const minSafetyMargin = 5

// WatchdogMargin returns the safety_margin in seconds, or -1 for half of the TTL, of a member that
// runs as primary only with an armed watchdog. It returns an error if the tags do not show such a
// watchdog, or if the margin is out of range.
func (t Tags) WatchdogMargin() (int64, error) {
	section, ok := t[WatchdogTag].(map[string]any)
	if !ok {
		return 0, errors.New("the tag " + WatchdogTag + " in patroni.yml is missing or has no watchdog settings")
	}
	// Patroni accepts both spellings (watchdog/base.py, parse_mode).
	if mode := strings.ToLower(looseValue{section["mode"]}.asText()); mode != "required" && mode != "require" {
		return 0, errors.New("`watchdog.mode` is not set to `required`")
	}
	value, set := section["safety_margin"]
	if !set {
		return minSafetyMargin, nil
	}
	margin, ok := looseValue{value}.parseInt()
	longEnough := margin == -1 || margin >= minSafetyMargin
	if !ok || !longEnough || margin > 3600 {
		return 0, fmt.Errorf("`watchdog.safety_margin` is too small or invalid. In patroni.yml, the margin must be "+
			"between %d and 3600 seconds, or -1 for half of the TTL", minSafetyMargin)
	}
	return margin, nil
}
