package redfish

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"

	"github.com/quorate/quorate/fencing"
)

// How BMCs and PDUs refuse to switch off what is off already: 409 "Server is already powered OFF." (iDRAC), 400 with
// iLO.*.InvalidOperationForSystemState, of some versions only with the argument "Power is off". Others say 400 or 409 and
// nothing that explains it.
var (
	saysOff   = regexp.MustCompile(`(?i)\b(power(ed)?|already|turned|switched)( state)?( is)?( already)?( powered)? off\b|InvalidOperationForSystemState`)
	saysOther = regexp.MustCompile(`(?i)busy|progress|not ready|starting|initiali|later|retry|temporar|lock|maintenance|disabled|denied|privilege|permi` +
		`|malformed|acceptable|NotInList|NotSupported|NotImplemented|Unsupported|Unknown|Missing|ValueFormat`)
)

// offed judges the answer to an order to switch off. wasOff: the device said Off just before.
func (d *Device) offed(what string, r reply, wasOff bool) error {
	err := d.failure("sending the command "+what, r)
	if r.status != http.StatusBadRequest && r.status != http.StatusConflict {
		return err
	}
	if saysOff.MatchString(r.words) || wasOff && !saysOther.MatchString(r.words) {
		return fmt.Errorf("%w: %w", fencing.ErrAlreadyInState, err)
	}
	return err
}

// onlyOn reports whether all that is offered switches on: so the action of a machine that is off looks where a BMC lists what
// fits the present state.
func onlyOn(allowed []string) bool {
	return slices.Contains(allowed, "On") &&
		!slices.ContainsFunc(allowed, func(v string) bool { return !slices.Contains([]string{"On", "ForceOn", "PushPowerButton"}, v) })
}

var noSession = regexp.MustCompile(`(?i)NoValidSession|InvalidSession|Session(Expired|Terminated|TimedOut|NotFound)`)

// refusesLogin reports whether a BMC refused who asks: by 401, by 403, by 429 for ever, or by any other code that says
// nothing about what was asked for.
func refusesLogin(status int, words string) bool {
	switch status {
	case http.StatusBadRequest, http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotAcceptable, http.StatusConflict, http.StatusGone,
		http.StatusPreconditionFailed, http.StatusPreconditionRequired, http.StatusUnsupportedMediaType, http.StatusRequestEntityTooLarge:
		return noSession.MatchString(words)
	}
	return status >= 400 && (status < 500 || noSession.MatchString(words))
}
