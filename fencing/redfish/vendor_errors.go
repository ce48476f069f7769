package redfish

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"sync"

	"github.com/quorate/quorate/fencing"
)

// These patterns classify the error text with which a BMC or PDU refuses a power-off.
//
// alreadyOffPattern matches the refusals of devices that are already off. iDRAC responds with 409
// and "Server is already powered OFF." iLO responds with 400 and
// iLO.*.InvalidOperationForSystemState, in some versions only with the argument "Power is off".
// Other devices respond with 400 or 409 and give no reason.
//
// otherReasonPattern matches refusals that name a different reason.
var (
	alreadyOffPattern = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`(?i)\b(power(ed)?|already|turned|switched)( state)?( is)?( already)?( ` +
			`powered)? off\b|InvalidOperationForSystemState`)
	})
	otherReasonPattern = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`(?i)busy|progress|not ` +
			`ready|starting|initiali|later|retry|temporar|lock|maintenance|disabled|denied|privilege|permi` +
			`|malformed|acceptable|NotInList|NotSupported|NotImplemented|Unsupported|Unknown|Missing|ValueFormat`)
	})
)

// powerOffError converts the response to a power-off command to an error, or to nil if the command
// was accepted. wasOff is true if the device reported Off just before the command.
//
// A 400 or 409 response gives [fencing.ErrAlreadyInState] if its text says that the power is off,
// or if wasOff is true and the text names no other reason.
func (d *Device) powerOffError(command string, r response, wasOff bool) error {
	err := d.statusError("sending the command "+command, r)
	if r.status != http.StatusBadRequest && r.status != http.StatusConflict {
		return err
	}
	saysAlreadyOff := alreadyOffPattern().MatchString(r.errorText)
	namesOtherReason := otherReasonPattern().MatchString(r.errorText)
	if saysAlreadyOff || (wasOff && !namesOtherReason) {
		return fmt.Errorf("%w: %w", fencing.ErrAlreadyInState, err)
	}
	return err
}

// allowsOnlyPowerOn reports whether the allowed reset types include On, and none that is meant for
// a running machine. A BMC that lists only the types that fit the current state returns such a list
// while the machine is off. If that BMC also reports Off, the missing power-off command means that
// the host is already off, and not that the BMC cannot fence it.
func allowsOnlyPowerOn(allowed []string) bool {
	powerOnTypes := []string{"On", "ForceOn", "PushPowerButton"}
	for _, resetType := range allowed {
		if !slices.Contains(powerOnTypes, resetType) {
			return false
		}
	}
	return slices.Contains(allowed, "On")
}

var invalidSessionPattern = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(
		`(?i)NoValidSession|InvalidSession|Session(Expired|Terminated|TimedOut|NotFound)`,
	)
})

// isLoginRejection reports whether an HTTP error means that the BMC rejected the login or session,
// as opposed to the requested operation. BMCs signal that with 401, with 403, with an endless
// series of 429, or with other codes. Every 4xx status that says nothing about the operation
// therefore counts. The other 4xx statuses and server errors count only if the text mentions an
// invalid session.
func isLoginRejection(status int, errorText string) bool {
	switch status {
	case http.StatusBadRequest, http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotAcceptable,
		http.StatusConflict, http.StatusGone,
		http.StatusPreconditionFailed, http.StatusPreconditionRequired, http.StatusUnsupportedMediaType,
		http.StatusRequestEntityTooLarge:
		return invalidSessionPattern().MatchString(errorText)
	}
	return status >= 400 && (status < 500 || invalidSessionPattern().MatchString(errorText))
}
