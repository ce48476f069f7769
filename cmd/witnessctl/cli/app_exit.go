package cli

import (
	"errors"
	"fmt"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/health"
)

// The exit codes. They are stable: scripts depend on them.
const (
	ExitOK       = 0
	ExitError    = 1 // anything else: wrong usage, bad input, no witness answers
	ExitRefused  = 2 // a rule forbids it
	ExitApproval = 3 // it waits for somebody's approval
	ExitNoQuorum = 4 // the witnesses have no majority
	ExitUnproven = 5 // a power-off ended, or went on for too long, without proof
)

// wordCodes are the exit codes of status --exit-code, beyond those of errors.
var wordCodes = map[health.Word]int{
	health.Protected: ExitOK, health.Partial: ExitOK, health.Unfenced: ExitOK,
	health.Unprotected: 10, health.Switchover: 11, health.Suspect: 12, health.Failover: 13, health.Down: 14,
}

// exitNotProtected is the exit code of status --strict for partial and unfenced.
const exitNotProtected = 15

const exitHelp = `Exit codes:
  0  done
  1  another error: wrong usage, bad input, no witness answers
  2  refused by a rule; the message names it and the command that explains it
  3  waiting for approval: a second person has to agree
  4  no quorum: the witnesses have no majority, and nothing is decided
  5  unproven: whether the host is off is not known`

var exitCodes = map[api.Code]int{
	api.CodeRefused:   ExitRefused,
	api.CodeForbidden: ExitRefused,
	api.CodeUnknown:   ExitRefused,
	api.CodeGuarded:   ExitRefused,
	api.CodeNoQuorum:  ExitNoQuorum,
	api.CodeUnproven:  ExitUnproven,
}

// exitError ends the program with a code and, unless it is nil, an error.
type exitError struct {
	code int
	err  error
}

func (e *exitError) Error() string { return e.err.Error() }
func (e *exitError) Unwrap() error { return e.err }

// exit reports an error and returns the exit code for it.
func (a *app) exit(err error) int {
	if err == nil {
		return ExitOK
	}
	code := ExitError
	var exit *exitError
	var apiErr *api.Error
	switch {
	case errors.As(err, &apiErr):
		if c, ok := exitCodes[apiErr.Code]; ok {
			code = c
		}
		if a.format != formatTable && !errors.As(err, new(*reported)) {
			_ = a.structured(apiErr) // the sentence on the error output says the same
		}
		a.reportAPI(apiErr)
	case errors.As(err, &exit):
		code = exit.code
		if exit.err != nil {
			fmt.Fprintln(a.err, "witnessctl:", err)
		}
	default:
		fmt.Fprintln(a.err, "witnessctl:", err)
	}
	return code
}

// reportAPI words a failure that a witness answered.
func (a *app) reportAPI(e *api.Error) {
	if len(e.Faults) > 0 {
		fmt.Fprintln(a.err, e.Faults.Error())
		fmt.Fprintf(a.err, "witnessctl: %s, nothing is applied\n", count(len(e.Faults), "fault"))
		if e.Explain != "" {
			fmt.Fprintln(a.err, " ", escape.Line(e.Explain))
		}
		return
	}
	switch {
	case e.Rule != "":
		fmt.Fprintf(a.err, "witnessctl: refused by rule %s: %s\n", e.Rule, e)
	case e.Code == api.CodeUnproven:
		fmt.Fprintf(a.err, "witnessctl: unproven: %s\n", e)
	default:
		fmt.Fprintf(a.err, "witnessctl: %s\n", e)
	}
	if e.Effect == api.EffectUnknown && !e.Deadline.IsZero() {
		fmt.Fprintf(a.err, "  if one of the attempts was accepted, the request can start until %s; repeat it with --key %s, so that it cannot run twice\n", when(e.Deadline), escape.Line(e.Key))
	}
	if e.Explain != "" {
		fmt.Fprintf(a.err, "  why: %s\n", escape.Line(e.Explain))
	}
}

// codeOf returns the code with which a witness has refused, or "" if none has.
func codeOf(err error) api.Code {
	if apiErr, ok := errors.AsType[*api.Error](err); ok {
		return apiErr.Code
	}
	return ""
}
