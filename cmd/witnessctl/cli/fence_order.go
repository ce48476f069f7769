package cli

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
)

// power orders off, on or reboot.
func (a *app) power(op string) func(*cobra.Command) action {
	return func(c *cobra.Command) action {
		o, order := orderFlags(c, 3*time.Minute), api.FenceRequest{Op: op}
		c.Flags().BoolVar(&order.DryRun, "dry-run", false, "show the result of each safety rule, and change nothing")
		c.Flags().StringVar(&order.Requester, "requester", "", "cluster node (host or member) on whose behalf you make the request. "+
			"The request is refused unless this node runs the primary, or has the quorum vote in a corosync cluster")
		within := c.Flags().Duration("start-timeout", 0, "cancel the request if it has not started within this time (default 30s)")
		var yes bool
		cuts := op != "on" // the power of a running machine
		if cuts {
			c.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
		}
		return func(ctx context.Context, args []string) error {
			if cuts && !yes && !order.DryRun {
				if err := a.askForHost(ctx, args[0]); err != nil {
					return err
				}
			}
			order.Host, order.By, order.Reason = args[0], a.by, a.reason
			order.IdempotencyKey, order.Override, order.Timeout = o.idempotencyKey(), o.override, positive(*within)
			return a.order(ctx, o, "/v1/fences", order)
		}
	}
}

// writePreview shows what a dry run found.
func writePreview(w io.Writer, body *adminapi.RequestStatusBody) {
	fmt.Fprintf(w, "dry run: %s\n", body.DryRunSummary)
	t := &table{head: []string{"Rule", "Result", "Details"}}
	for _, f := range body.Preview.Findings {
		t.add(f.Rule, f.Verdict, f.Text)
	}
	t.write(w)
}

// answer is a word about a request: approve, deny or cancel.
func (a *app) answer(ctx context.Context, request, verb string) (*adminapi.RequestStatusBody, error) {
	if _, err := strconv.ParseUint(request, 10, 64); err != nil {
		return nil, errors.New("REQUEST must be a request number. Run `witnessctl events` to find the number")
	}
	var body adminapi.RequestStatusBody
	return &body, a.send(ctx, post(path("requests", request, verb), api.ApprovalRequest{By: a.by, Reason: a.reason}), &body)
}

func (a *app) approve(c *cobra.Command) action {
	var o ordering
	o.waitFlags(c, 3*time.Minute)
	return func(ctx context.Context, args []string) error {
		body, err := a.answer(ctx, args[0], "approve")
		switch {
		case err != nil:
			return err
		case o.wait || body.Request.Status == cluster.StatusDone:
			return a.conclude(ctx, o.timeout, body)
		}
		return a.print(body, func(w io.Writer) {
			fmt.Fprintf(w, "request %d was approved. Follow its progress with `witnessctl events --follow`\n", body.Request.ID)
		})
	}
}

// end ends a request that waits: deny or cancel.
func (a *app) end(verb string) action {
	return func(ctx context.Context, args []string) error {
		body, err := a.answer(ctx, args[0], verb)
		if err != nil {
			return err
		}
		return a.print(body, func(w io.Writer) {
			fmt.Fprintf(w, "request %d: %s\n", body.Request.ID, body.Request.Message)
		})
	}
}

// askForHost shows what a power-off means and asks for the name of the host.
func (a *app) askForHost(ctx context.Context, host string) error {
	if !isTerminal(a.stdin) {
		return fmt.Errorf("this command cuts the power of %s immediately. There is no terminal to ask for confirmation, so add --yes", host)
	}
	body, err := a.fences(ctx, host)
	if err != nil {
		return err
	}
	runs := "The host runs no cluster member"
	if h := body.Hosts[0]; h.Member != "" {
		runs = fmt.Sprintf("The host runs member %s of cluster %s", h.Member, h.Cluster)
	}
	fmt.Fprintf(a.err, "This cuts the power of %s immediately, without a shutdown. %s.\nType the name of the host to continue: ", host, runs)
	line, err := a.readLine()
	if err != nil && line == "" {
		return fmt.Errorf("the power-off was not confirmed, so nothing was changed. Cannot read the answer: %w", err)
	}
	if got := strings.TrimSpace(line); got != host {
		return fmt.Errorf("the host name does not match, so nothing was changed. You typed %q instead of %q", got, host)
	}
	return nil
}

func (a *app) confirmOff(c *cobra.Command) action {
	o := &ordering{wait: true, timeout: time.Minute}
	o.keyFlag(c)
	return func(ctx context.Context, args []string) error {
		return a.order(ctx, o, path("hosts", args[0], "confirm-off"), map[string]string{"by": a.by, "reason": a.reason, "key": o.idempotencyKey()})
	}
}

// pollTime is how long one witness is asked to wait for the end of a request
// before the next look.
const pollTime = 20 * time.Second

// ordering is how an order is given and waited for.
type ordering struct {
	key      string
	override []string
	wait     bool
	timeout  time.Duration
}

func orderFlags(c *cobra.Command, timeout time.Duration) *ordering {
	o := &ordering{}
	o.keyFlag(c)
	o.waitFlags(c, timeout)
	c.Flags().StringSliceVar(&o.override, "override", nil, "IDs of the safety rules to override, as named in a refusal (recorded in the audit log)")
	return o
}

func (o *ordering) keyFlag(c *cobra.Command) {
	c.Flags().StringVar(&o.key, "key", "", "idempotency key: a command that is repeated with the same key runs only once (default: a random key)")
}

func (o *ordering) waitFlags(c *cobra.Command, timeout time.Duration) {
	c.Flags().BoolVar(&o.wait, "wait", true, "wait until the operation has finished")
	c.Flags().DurationVar(&o.timeout, "timeout", timeout, "how long to wait for the result")
}

func (o *ordering) idempotencyKey() string { return cmp.Or(o.key, rand.Text()) }

// order sends a request and follows it to its end. It has an idempotency key, which makes it safe to
// send it to another witness when the first one does not answer.
func (a *app) order(ctx context.Context, o *ordering, target string, order any) error {
	var body adminapi.RequestStatusBody
	if err := a.send(ctx, post(target, order).repeatable(), &body); err != nil {
		return err
	}
	if body.Preview != nil {
		return a.print(body, func(out io.Writer) { writePreview(out, &body) })
	}
	if !o.wait && body.Request.Status != cluster.StatusAwaitingApproval {
		return a.print(body, func(out io.Writer) {
			fmt.Fprintf(out, "request %d was accepted. Follow it with `witnessctl events --follow`\n", body.Request.ID)
		})
	}
	return a.conclude(ctx, o.timeout, &body)
}

// conclude waits for the end of a request, and makes it that of the program.
func (a *app) conclude(ctx context.Context, timeout time.Duration, body *adminapi.RequestStatusBody) error {
	if err := a.follow(ctx, timeout, body); err != nil {
		return err
	}
	if err := a.print(body, func(out io.Writer) {
		if body.Request.Status == cluster.StatusDone {
			fmt.Fprintf(out, "done: %s\n", body.Request.Message)
		}
	}); err != nil {
		return err
	}
	return verdict(body, timeout)
}

// follow waits for the end of a request; a witness that dies meanwhile is
// replaced by the next one.
func (a *app) follow(ctx context.Context, timeout time.Duration, body *adminapi.RequestStatusBody) error {
	until := time.Now().Add(timeout)
	id := body.Request.ID
	for body.Request.IsOpen() && body.Request.Status != cluster.StatusAwaitingApproval {
		left := time.Until(until)
		if left <= 0 {
			return nil
		}
		wait := min(left, pollTime)
		var next adminapi.RequestStatusBody
		err := a.send(ctx, call{
			method: http.MethodGet, path: path("requests", fmt.Sprint(id)), again: true, wait: wait,
			query: url.Values{"wait": {wait.Round(time.Millisecond).String()}, "consistent": {"1"}},
		}, &next)
		switch {
		case err == nil:
			*body = next
		case ctx.Err() != nil:
			return fmt.Errorf("the command was interrupted, but request %d continues. Cancel it with `witnessctl fence cancel %[1]d` if it has not started, "+
				"or follow it with `witnessctl events --follow`", id)
		default: // perhaps the leader is changing: look again soon
			retry.Sleep(ctx, min(left, time.Second))
		}
	}
	return nil
}

// verdict turns the end of a request into an exit code.
func verdict(body *adminapi.RequestStatusBody, timeout time.Duration) error {
	r := body.Request
	fail := &api.Error{Meta: body.Meta, RequestOutcome: body.RequestOutcome, Rule: r.Rule, Message: r.Message, Request: r.ID, Explain: body.Explain}
	switch {
	case r.Status == cluster.StatusDone:
		return nil
	case r.Status == cluster.StatusAwaitingApproval:
		return &exitError{ExitApprovalPending, fmt.Errorf("request %d is waiting for approval, and nothing has been changed yet. "+
			"A second user must run `witnessctl fence approve %d --by NAME --reason TEXT`", r.ID, r.ID)}
	case r.Status == cluster.StatusRefused:
		fail.Code = api.CodeRefused
	case r.Status == cluster.StatusFailed && r.Kind == cluster.RequestSwitchover:
		fail.Code = api.CodeConflict
	case r.Status == cluster.StatusFailed:
		fail.Code = api.CodeUnconfirmed
	default:
		code := ExitError
		if r.Kind != cluster.RequestSwitchover {
			code = ExitUnconfirmed
		}
		return &exitError{code, fmt.Errorf("the %s of %s%s is still %s after %s. This command stopped waiting, but the request was not canceled. "+
			"Follow the request with `witnessctl events --follow`", r.Kind, r.Host, r.Cluster, r.Status, timeout)}
	}
	return &reported{fail}
}

// reported is an error whose structured form is on the output already.
type reported struct{ err error }

func (r *reported) Error() string { return r.err.Error() }
func (r *reported) Unwrap() error { return r.err }
