package cli

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// powerRequestTimeout is how long a command waits for a power action by default. It is longer than
// the witnesses need for the reboot of a slow cloud instance.
const powerRequestTimeout = 15 * time.Minute

// requestPowerAction returns the flag definition and the action of `fence off`, `fence on`,
// `fence reboot` or `fence unblock`. op is the name of the subcommand. Every operation except a
// power-on asks for confirmation first.
func (a *app) requestPowerAction(op string) func(*cobra.Command) action {
	return func(c *cobra.Command) action {
		options := addRequestFlags(c, powerRequestTimeout)
		request := api.FenceRequest{Op: op}
		c.Flags().BoolVar(&request.DryRun, "dry-run", false, "show whether each safety rule would allow the request, "+
			"and change nothing")
		c.Flags().StringVar(&request.Requester, "requester", "",
			"cluster node for which you send the request. It must be the primary. In a corosync cluster, it must "+
				"have the quorum device's vote")
		startTimeout := c.Flags().Duration("start-timeout", 0,
			"cancel the request if it has not started within the given duration (default 30s)")
		var yes bool
		if op == api.OpOff {
			c.Flags().BoolVar(&request.AllowStorage, "allow-storage", false,
				"if the host cannot be powered off, add it to the Ceph blocklist instead. The host then keeps running")
		}
		if op != api.OpOn {
			c.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
		}
		return func(ctx context.Context, args []string) error {
			var err error
			switch {
			case op == api.OpOn || yes || request.DryRun:
			case op == api.OpUnblock || request.AllowStorage:
				err = a.confirmStorageRequest(op, args[0])
			default:
				err = a.confirmPowerOff(ctx, args[0])
			}
			if err != nil {
				return err
			}
			request.Host = args[0]
			request.By = a.by
			request.Reason = a.reason
			request.IdempotencyKey = options.idempotencyKey()
			request.Override = options.override
			request.Timeout = formatOptionalDuration(*startTimeout)
			return withOverrideAdvice(a.submitRequest(ctx, options, "/v1/fences", request))
		}
	}
}

// withOverrideAdvice adds the next step to the error of a request that a rate limit has refused. It
// returns any other error, and nil, unchanged.
func withOverrideAdvice(err error) error {
	if refusal, ok := errors.AsType[*api.Error](err); ok && isRateLimit(refusal.Rule) {
		return fmt.Errorf("%w. To proceed anyway, add `--override %s`", err, refusal.Rule)
	}
	return err
}

// writePreview prints the result of each safety rule in a dry run.
func writePreview(w io.Writer, body *adminapi.RequestStatusBody) {
	writeLinesf(w, "dry run: %s\n", body.DryRunSummary)
	t := &table{head: []string{"Rule", "Result", "Details"}}
	for _, f := range body.Preview.Findings {
		t.add(f.Rule, f.Verdict, f.Text)
	}
	t.write(w)
}

// respondToRequest approves, denies or cancels the pending request with the given number. verb is
// "approve", "deny" or "cancel".
func (a *app) respondToRequest(ctx context.Context, request, verb string) (*adminapi.RequestStatusBody, error) {
	if _, err := strconv.ParseUint(request, 10, 64); err != nil {
		return nil, errors.New("REQUEST must be a request number. Run `witnessctl events` to find the number")
	}
	var body adminapi.RequestStatusBody
	return &body, a.send(ctx,
		postCall(apiPath("requests", request, verb), api.ApprovalRequest{By: a.by, Reason: a.reason}), &body)
}

// approveRequest defines the flags of `fence approve` and returns its action, which approves a
// request and by default waits for its result.
func (a *app) approveRequest(c *cobra.Command) action {
	var o requestOptions
	o.addWaitFlags(c, powerRequestTimeout)
	return func(ctx context.Context, args []string) error {
		body, err := a.respondToRequest(ctx, args[0], "approve")
		if err := a.fetchEndedRequest(ctx, err, promptResultWait, body); err != nil {
			return err
		}
		return a.reportRequest(ctx, &o, body,
			"request %d was approved. Follow its progress with `witnessctl events --follow`\n")
	}
}

// closeRequest returns the action of `fence deny` or `fence cancel`, which ends a pending request.
// verb is "deny" or "cancel".
func (a *app) closeRequest(verb string) action {
	return func(ctx context.Context, args []string) error {
		body, err := a.respondToRequest(ctx, args[0], verb)
		if err != nil {
			return err
		}
		return a.print(body, func(w io.Writer) {
			fmt.Fprintf(w, "request %d: %s\n", body.Request.ID, body.Request.Message)
		})
	}
}

// confirmPowerOff describes the effect of a power-off, and returns an error unless the operator
// types the name of the host.
func (a *app) confirmPowerOff(ctx context.Context, hostName string) error {
	if !isTerminal(a.stdin) {
		return fmt.Errorf("confirmation is required, because this command cuts the power of %s immediately. "+
			"There is no terminal to ask for confirmation, so add --yes", hostName)
	}
	body, err := a.fetchFences(ctx, hostName)
	if err != nil {
		return err
	}
	usage := "The host runs no cluster member"
	if h := body.Hosts[0]; h.Member != "" {
		usage = fmt.Sprintf("The host runs member %s of cluster %s", h.Member, h.Cluster)
	}
	var hypervisors []string
	for _, d := range body.Hosts[0].Devices {
		if d.Hypervisor != "" && !slices.Contains(hypervisors, d.Hypervisor) {
			hypervisors = append(hypervisors, d.Hypervisor)
		}
	}
	if len(hypervisors) > 0 {
		usage += ".\n" + host.DescribeHypervisorPowerOff(hostName, hypervisors)
	}
	fmt.Fprintf(a.err,
		"This cuts the power of %s immediately, without a shutdown. %s.\nType the name of the host to continue: ",
		hostName, usage)
	line, err := a.readLine()
	if err != nil && line == "" {
		fmt.Fprintln(a.err) // The error must not appear on the line of the prompt.
		return fmt.Errorf("no host name was entered, so nothing was changed. Reading from the terminal failed: %w", err)
	}
	if got := strings.TrimSpace(line); got != hostName {
		return fmt.Errorf("the host name does not match, so nothing was changed. You typed %q instead of %q",
			got, hostName)
	}
	return nil
}

// confirmOff defines the flags of `fence confirm-off` and returns its action. The action records an
// operator's statement that a host is off, which lets a blocked failover continue.
func (a *app) confirmOff(c *cobra.Command) action {
	o := &requestOptions{wait: true, timeout: time.Minute}
	o.addKeyFlag(c)
	return func(ctx context.Context, args []string) error {
		return a.submitRequest(ctx, o, apiPath("hosts", args[0], "confirm-off"), map[string]string{
			"by":     a.by,
			"reason": a.reason,
			"key":    o.idempotencyKey(),
		})
	}
}

// longPollTimeout is the longest time that a witness is asked to hold one poll open while it waits
// for a change.
const longPollTimeout = 20 * time.Second

// requestOptions holds the flags that control how a request is sent and how long the command waits
// for its result.
type requestOptions struct {
	// key is the idempotency key, or empty for a random one.
	key string
	// override has the IDs of the safety rules to override.
	override []string
	wait     bool
	timeout  time.Duration
}

// addRequestFlags defines --key, --wait, --timeout and --override. timeout is the default of
// --timeout.
func addRequestFlags(c *cobra.Command, timeout time.Duration) *requestOptions {
	o := &requestOptions{}
	o.addKeyFlag(c)
	o.addWaitFlags(c, timeout)
	c.Flags().StringSliceVar(&o.override, "override", nil,
		"IDs of the safety rules to override. If a rule refuses a request, the error shows the rule's ID. The "+
			"override is recorded in the audit log")
	return o
}

func (o *requestOptions) addKeyFlag(c *cobra.Command) {
	c.Flags().StringVar(&o.key, "key", "",
		"idempotency key: a command that is repeated with the same key runs only once (default: a random key)")
}

func (o *requestOptions) addWaitFlags(c *cobra.Command, timeout time.Duration) {
	c.Flags().BoolVar(&o.wait, "wait", true, "wait until the operation has finished")
	c.Flags().DurationVar(&o.timeout, "timeout", timeout, "how long to wait for the result")
}

// idempotencyKey returns the key from --key, or a new random key on each call. The witnesses
// execute requests with the same key only once.
func (o *requestOptions) idempotencyKey() string {
	if o.key != "" {
		return o.key
	}
	return rand.Text()
}

// submitRequest posts a request, such as a power-off, and prints its result or the result of the
// dry run.
//
// The request must contain an idempotency key. The key makes it safe to send the request to another
// witness if the first one does not respond.
func (a *app) submitRequest(ctx context.Context, options *requestOptions, target string, request any) error {
	var body adminapi.RequestStatusBody
	err := a.send(ctx, postCall(target, request).asRepeatable(), &body)
	if err := a.fetchEndedRequest(ctx, err, promptResultWait, &body); err != nil {
		return err
	}
	if body.Preview != nil {
		return a.print(body, func(out io.Writer) { writePreview(out, &body) })
	}
	return a.reportRequest(ctx, options, &body,
		"request %d was accepted. Follow it with `witnessctl events --follow`\n")
}

// awaitRequest polls a request and updates body until the request has ended or needs an approval.
// It also returns nil after the timeout, so the caller must check the status. If a witness fails,
// the next one is polled.
func (a *app) awaitRequest(ctx context.Context, timeout time.Duration, body *adminapi.RequestStatusBody) error {
	until := time.Now().Add(timeout)
	id := body.Request.ID
	for body.Request.IsOpen() && body.Request.Status != cluster.StatusAwaitingApproval {
		left := time.Until(until)
		if left <= 0 {
			return nil
		}
		wait := min(left, longPollTimeout)
		var next adminapi.RequestStatusBody
		err := a.send(ctx, apiCall{
			method: http.MethodGet, path: apiPath("requests", fmt.Sprint(id)), isRepeatable: true, wait: wait,
			query: url.Values{"wait": {wait.Round(time.Millisecond).String()}, "consistent": {"1"}},
		}, &next)
		switch {
		case err == nil:
			*body = next
			// A poll returns a request that is still running only after the poll has timed out.
			if wait == longPollTimeout && next.Request.Status == cluster.StatusRunning {
				a.printActionProgress(&next)
			}
		case ctx.Err() != nil:
			return fmt.Errorf("the command was interrupted, but request %d was not canceled. To follow the request, "+
				"run `witnessctl events --follow`. To cancel it before it starts, run `witnessctl fence cancel "+
				"%[1]d`", id)
		default:
			// The Raft leader may be changing, so the poll is repeated soon.
			retry.Sleep(ctx, min(left, time.Second))
		}
	}
	return nil
}

// printActionProgress reports that the power action of a request is still in progress.
func (a *app) printActionProgress(body *adminapi.RequestStatusBody) {
	switch act := body.Action; {
	case act == nil:
	case act.Reason != "":
		a.printProgress("Still waiting: %s.", act.Reason)
	default:
		a.printProgress("Still waiting for the %s of %s.", message.ActionName(act.Kind), act.Host)
	}
}

// requestOutcomeError returns nil if a request is done, and otherwise an error with the exit code
// for its status. A power action that has failed or is still running counts as unconfirmed, because
// the state of the host is unknown.
func requestOutcomeError(body *adminapi.RequestStatusBody, timeout time.Duration) error {
	r := body.Request
	failure := &api.Error{
		Meta:           body.Meta,
		RequestOutcome: body.RequestOutcome,
		Rule:           r.Rule,
		Message:        r.Message,
		Request:        r.ID,
		Explain:        body.Explain,
	}
	switch {
	case r.Status == cluster.StatusDone:
		return nil
	case r.Status == cluster.StatusAwaitingApproval:
		return &exitError{
			ExitApprovalPending,
			fmt.Errorf("request %d is waiting for approval, and nothing has been changed yet. "+
				"A second user must run `witnessctl fence approve %d --by NAME --reason TEXT`", r.ID, r.ID),
		}
	case r.Status == cluster.StatusRefused:
		failure.Code = api.CodeRefused
	case r.Status == cluster.StatusFailed && r.Kind == cluster.RequestSwitchover:
		failure.Code = api.CodeConflict
	case r.Status == cluster.StatusFailed:
		failure.Code = api.CodeUnconfirmed
	default:
		code := ExitError
		if r.Kind != cluster.RequestSwitchover {
			code = ExitUnconfirmed
		}
		return &exitError{
			code,
			fmt.Errorf("the %s request for %s%s is still %s after %s. "+
				"This command stopped waiting, but the request was not canceled. "+
				"Follow the request with `witnessctl events --follow`",
				message.ActionName(r.Kind), r.Host, r.Cluster, r.Status, timeout),
		}
	}
	return &alreadyPrintedError{failure}
}

// alreadyPrintedError wraps an error whose JSON or YAML document is already on standard output. It
// keeps a second document from being printed when the program exits.
type alreadyPrintedError struct{ err error }

func (r *alreadyPrintedError) Error() string { return r.err.Error() }
func (r *alreadyPrintedError) Unwrap() error { return r.err }
