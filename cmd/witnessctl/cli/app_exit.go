package cli

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/health"
)

// The exit codes. They are stable: scripts depend on them.
const (
	ExitOK              = 0
	ExitError           = 1 // anything else: wrong usage, bad input, no witness answers
	ExitRefused         = 2 // a rule forbids it
	ExitApprovalPending = 3 // it waits for somebody's approval
	ExitNoQuorum        = 4 // the witnesses have no majority
	ExitUnconfirmed     = 5 // a power-off ended, or went on for too long, without proof
)

// wordCodes are the exit codes of status --exit-code, beyond those of errors.
var wordCodes = map[health.Status]int{
	health.Protected: ExitOK, health.Partial: ExitOK, health.Unfenced: ExitOK,
	health.Unprotected: 10, health.Switchover: 11, health.Suspect: 12, health.Failover: 13, health.Down: 14,
}

// exitNotProtected is the exit code of status --strict for partial and unfenced.
const exitNotProtected = 15

const exitHelp = `Exit codes:
  0  success
  1  error, such as invalid usage, invalid input, or no reachable witness
  2  refused by a rule (the message names the rule)
  3  waiting for approval from a second user
  4  the witnesses have no quorum
  5  the power-off is unconfirmed, so the host may still be running`

var exitCodes = map[api.Code]int{
	api.CodeRefused:            ExitRefused,
	api.CodeForbidden:          ExitRefused,
	api.CodeUnauthenticated:    ExitRefused,
	api.CodeLeaderKeyProtected: ExitRefused,
	api.CodeNoQuorum:           ExitNoQuorum,
	api.CodeUnconfirmed:        ExitUnconfirmed,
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
	var exit *exitError
	var apiErr *api.Error
	switch {
	case err == nil:
	case errors.As(err, &apiErr):
		if a.format != formatTable && !errors.As(err, new(*reported)) {
			document := *apiErr
			if err.Error() != apiErr.Error() {
				document.Message = err.Error()
			}
			_ = a.structured(&document) // Standard error gets the same message.
		}
		a.reportAPI(err, apiErr)
	case !errors.As(err, &exit) || exit.err != nil:
		usererror.Print(a.err, ProgramName, err)
	}
	return exitCode(err)
}

func exitCode(err error) int {
	if err == nil {
		return ExitOK
	}
	if apiErr, ok := errors.AsType[*api.Error](err); ok {
		return cmp.Or(exitCodes[apiErr.Code], ExitError)
	}
	if exit, ok := errors.AsType[*exitError](err); ok {
		return exit.code
	}
	return ExitError
}

// summarize returns the message for an error that a witness returned, without its configuration errors.
func summarize(e *api.Error) string {
	switch {
	case len(e.Errors) > 0:
		return fmt.Sprintf("the configuration has %s, so nothing was applied", count(len(e.Errors), "error"))
	case e.Rule != "":
		return fmt.Sprintf("refused by rule %s: %v", e.Rule, e)
	case e.Code == api.CodeUnconfirmed:
		return "the power action is unconfirmed, so the host may be on or off. Cause: " + e.Error()
	case e.Code == api.CodeInvalid && strings.HasPrefix(e.Message, "query."):
		return "the witness rejected the value of a flag or an argument: " + e.Error()
	}
	return e.Error()
}

// reportAPI prints err, which is or wraps the error e that a witness returned.
func (a *app) reportAPI(err error, e *api.Error) {
	before, after := err.Error(), ""
	if i := strings.LastIndex(before, e.Error()); i >= 0 {
		before, after = before[:i], before[i+len(e.Error()):]
	} else {
		before += "\n"
	}
	usererror.Print(a.err, ProgramName, errors.New(before+summarize(e)+after))
	if len(e.Errors) > 0 {
		fmt.Fprintln(a.err, e.Errors.Error())
		if e.Explain != "" {
			fmt.Fprintln(a.err, " ", escape.Line(e.Explain))
		}
		return
	}
	if e.Effect == api.EffectUnknown && !e.Deadline.IsZero() {
		fmt.Fprintf(a.err, "  It is unknown whether the request was accepted. If it was, it can start at any time before %s.\n"+
			"  To retry without running the request twice, repeat the command with --key %s\n", when(e.Deadline), escape.Line(e.Key))
	}
	if e.Explain != "" && !strings.Contains(e.Message, "`"+e.Explain+"`") {
		fmt.Fprintf(a.err, "  For details, run: %s\n", escape.Line(e.Explain))
	}
}

// codeOf returns the code with which a witness has refused, or "" if none has.
func codeOf(err error) api.Code {
	if apiErr, ok := errors.AsType[*api.Error](err); ok {
		return apiErr.Code
	}
	return ""
}
