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

// These constants are the exit codes of witnessctl. They are stable, because scripts depend on
// them.
const (
	// ExitOK means that the command succeeded.
	ExitOK = 0
	// ExitError is for all errors without a code of their own, such as invalid usage, invalid
	// input, or no reachable witness.
	ExitError = 1
	// ExitRefused means that a rule or access control forbids the request.
	ExitRefused = 2
	// ExitApprovalPending means that the request is waiting for approval from a second user.
	ExitApprovalPending = 3
	// ExitNoQuorum means that the witnesses have no quorum.
	ExitNoQuorum = 4
	// ExitUnconfirmed means that a power-off failed or timed out without confirmation, so the host
	// may still be running. The verification commands use it for a file that is not fully verified.
	ExitUnconfirmed = 5
)

// healthExitCodes maps each health status to the exit code of `status --exit-code`. The nonzero
// codes are above the exit codes of errors.
var healthExitCodes = map[health.Status]int{
	health.Protected: ExitOK, health.Partial: ExitOK, health.Unfenced: ExitOK,
	health.Unprotected: 10, health.Switchover: 11, health.Suspect: 12, health.Failover: 13, health.Down: 14,
}

// exitNotProtected is the exit code of status --strict for partial and unfenced.
const exitNotProtected = 15

// exitHelp lists the exit codes of a command that does not use a fence device.
const exitHelp = `Exit codes:
  0  success
  1  error, such as invalid usage, invalid input, or no reachable witness
  2  refused by a rule (the message names the rule)
  3  waiting for approval from a second user
  4  the witnesses have no quorum`

// powerExitHelp lists the exit codes of a command that can power off a host.
const powerExitHelp = exitHelp + "\n  5  the power-off is unconfirmed, so the host may still be running"

// exitCodes maps API error codes to exit codes. Any other API error exits with ExitError.
var exitCodes = map[api.Code]int{
	api.CodeRefused:            ExitRefused,
	api.CodeForbidden:          ExitRefused,
	api.CodeUnauthenticated:    ExitRefused,
	api.CodeLeaderKeyProtected: ExitRefused,
	api.CodeNoQuorum:           ExitNoQuorum,
	api.CodeUnconfirmed:        ExitUnconfirmed,
}

// exitError makes the program exit with a specific code. If err is nil, no message is printed.
type exitError struct {
	code int
	err  error
}

func (e *exitError) Error() string { return e.err.Error() }
func (e *exitError) Unwrap() error { return e.err }

// reportError prints an error on the error output and returns the exit code for it. With -o json or
// -o yaml, an API error is also written to standard output as a document, unless the command has
// already printed one.
func (a *app) reportError(err error) int {
	var exit *exitError
	var apiErr *api.Error
	switch {
	case err == nil:
	case errors.As(err, &apiErr):
		// A command wraps its error in alreadyPrintedError if it has printed its own document.
		if a.format != formatTable && !errors.As(err, new(*alreadyPrintedError)) {
			document := *apiErr
			if err.Error() != apiErr.Error() {
				document.Message = err.Error()
			}
			_ = a.printStructured(&document) // Standard error gets the same message.
		}
		a.printAPIError(err, apiErr)
	case !errors.As(err, &exit) || exit.err != nil:
		usererror.Print(a.err, ProgramName, err)
	}
	return exitCode(err)
}

// exitCode returns the exit code for an error. An API error in the chain takes precedence over an
// exitError.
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

// summarizeAPIError returns the message for an error that a witness returned, without its
// configuration errors.
func summarizeAPIError(e *api.Error) string {
	switch {
	case len(e.Errors) > 0:
		return fmt.Sprintf("the configuration has %s, so nothing was applied", formatCount(len(e.Errors), "error"))
	case e.Rule != "":
		return fmt.Sprintf("refused by rule %s: %v", e.Rule, e)
	case e.Code == api.CodeUnconfirmed:
		return "the power action failed or is unconfirmed. The host may be on or off. Details: " + e.Error()
	case e.Code == api.CodeInvalid && strings.HasSuffix(e.Message, "unknown query parameter"):
		return "the witness does not support an option of this command. It may run an older version than witnessctl. " +
			"Compare the versions with `witnessctl version`. Details: " + e.Error()
	case e.Code == api.CodeInvalid && strings.HasPrefix(e.Message, "query."):
		return "the witness rejected the value of a flag or an argument: " + e.Error()
	}
	return e.Error()
}

// printAPIError prints err, which is or wraps the error e that a witness returned. It replaces the
// text of e by a summary, keeps the text around it, and adds configuration errors and advice below.
func (a *app) printAPIError(err error, e *api.Error) {
	before, after := err.Error(), ""
	if i := strings.LastIndex(before, e.Error()); i >= 0 {
		before, after = before[:i], before[i+len(e.Error()):]
	} else {
		before += "\n"
	}
	usererror.Print(a.err, ProgramName, errors.New(before+summarizeAPIError(e)+after))
	if len(e.Errors) > 0 {
		fmt.Fprintln(a.err, e.Errors.Error())
		if e.Explain != "" {
			fmt.Fprintln(a.err, " ", escape.Line(e.Explain))
		}
		return
	}
	if e.Effect == api.EffectUnknown && !e.Deadline.IsZero() {
		fmt.Fprintf(a.err,
			"  Despite this error, the witnesses may have accepted the request. "+
				"It could still start at any time before %s.\n"+
				"  To retry without the risk that the request runs twice, repeat the command with --key %s\n",
			formatTime(e.Deadline), escape.Line(e.Key))
	}
	if e.Explain != "" && !strings.Contains(e.Message, "`"+e.Explain+"`") {
		fmt.Fprintf(a.err, "  For details, run: %s\n", escape.Line(e.Explain))
	}
}

// apiErrorCode returns the code of the API error that err is or wraps. It returns "" if err is nil
// or is not an API error.
func apiErrorCode(err error) api.Code {
	if apiErr, ok := errors.AsType[*api.Error](err); ok {
		return apiErr.Code
	}
	return ""
}
