package fenceagent

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/witness/api"
)

const (
	// longPollTime is how long one poll asks a witness to wait for a fencing request to finish.
	longPollTime = 5 * time.Second
	// duplicateWindow is how long a successful request also satisfies an identical one, which may
	// come from the fencer's second attempt or from Pacemaker's next coordinator. No machine can
	// boot, join the cluster and fail again within this time.
	duplicateWindow = 15 * time.Second
	// requestTimeout is how long the witnesses keep trying a request that they could not execute.
	// It is longer than any fencer waits, including its second attempt, and longer than a witness
	// needs for the execution. A later execution would affect a different situation.
	requestTimeout = 3 * time.Minute
	// maxAttempts is how many numbered requests of one incident the agent checks before it uses a
	// random key, which is certain to create a new request.
	maxAttempts = 32
	// keyPrefix starts the idempotency key of every request of the agent.
	keyPrefix = "fence_witness/"
)

// attemptPowerAction makes one attempt at the action off, on or reboot. A reboot succeeds if the
// power-off is confirmed, even if the power-on then fails.
func (a *agent) attemptPowerAction(ctx context.Context, hosts *hostList, host *api.Host) error {
	incident, err := a.incidentID(ctx, host)
	if err != nil {
		return err
	}
	if a.action == "on" {
		return a.submitAndWait(ctx, hosts, host, "on", incident)
	}
	// A reboot consists of two requests and is never a reset, because only the off state can be
	// confirmed. A power-off that is already confirmed is not repeated, because the device may be
	// unreachable by now.
	if host.Evidence.IsPowerOff() {
		fmt.Fprintf(a.out, "%s: already powered off, as confirmed by a fence device\n", host.Name)
	} else if err := a.submitAndWait(ctx, hosts, host, "off", incident); err != nil {
		return err
	}
	if a.action == "reboot" {
		// The power-off has fenced the node, so Pacemaker can continue even if the power-on fails.
		if err := a.submitAndWait(ctx, hosts, host, "on", incident); err != nil {
			fmt.Fprintf(a.errOut, "fence_witness: %s was fenced, but may still be off. The power-on for the reboot "+
				"failed or is unconfirmed. Cause: %v\n",
				host.Name, err)
		}
	}
	return nil
}

// incidentID returns the part of the idempotency key that is the same for all attempts to handle
// one failure, so that those attempts share one request. It consists of the cluster, its epoch and
// the action. The epoch is a counter that increases whenever the quorum vote or the primary role
// moves.
func (a *agent) incidentID(ctx context.Context, h *api.Host) (string, error) {
	// A host without a cluster has no epoch, so only the attempt number distinguishes incidents.
	if h.Cluster == "" {
		return "-/0/" + a.action, nil
	}
	epoch, err := a.readEpoch(ctx, h.Cluster)
	return fmt.Sprintf("%s/%d/%s", h.Cluster, epoch, a.action), err
}

// submitAndWait requests the operation op ("on" or "off") for a host and waits for the result. If a
// request of the same incident is in progress, it waits for that request instead. It reuses a
// request that finished earlier only if that request succeeded and its result is still valid. A
// refusal or a failure is returned as an [*unsuccessfulRequestError].
//
// The idempotency key ends in an attempt number that every agent counts up from 0. For a known key,
// the witnesses return the existing request. A second agent therefore steps through the same
// requests as the first, and arrives at the one that is in progress.
func (a *agent) submitAndWait(ctx context.Context, hosts *hostList, host *api.Host, op, incident string) error {
	requester := a.requesterName(hosts)
	for n := a.nextAttempt[op]; ; n++ {
		a.nextAttempt[op] = n // All earlier attempts have finished and cannot be reused.
		attempt := strconv.Itoa(n)
		if n >= maxAttempts {
			attempt = rand.Text()
		}
		body, err := a.submitRequest(ctx, host, requester, op,
			keyPrefix+fmt.Sprintf("%s/%s/%s/%s", incident, op, host.Name, attempt))
		if err != nil {
			return err
		}
		request := body.Request
		isNew := request.ID > hosts.Index // A request's ID is the index of its Raft log entry.
		// A finished request that was created before the hosts were read may be out of date: if it
		// succeeded, the node may have been started again since.
		if !isNew && !request.IsOpen() {
			if a.wasRecentlyDenied(request) {
				return &unsuccessfulRequestError{request: request, explain: body.Explain}
			}
			current, err := a.readHosts(ctx) // The request may have finished after host was read.
			if err != nil {
				return err
			}
			if host, err = a.findHost(current, host.Name); err != nil {
				return err
			}
			if !a.canReuseResult(request, host, op) {
				continue
			}
		}
		if err := a.awaitResult(ctx, &body); err != nil {
			return err
		}
		// A request that has not succeeded cannot be reused, so the next attempt gets a new number.
		request = body.Request
		if request.Status != api.StatusDone {
			a.nextAttempt[op] = n + 1
			return &unsuccessfulRequestError{request: request, explain: body.Explain}
		}
		fmt.Fprintln(a.out, usererror.Wrap(host.Name+": "+request.Message))
		return nil
	}
}

// requesterName returns the name under which the witnesses know this machine, or "" if they do not
// know it. The witnesses use the name to refuse requests from the partition that lost the quorum
// vote.
func (a *agent) requesterName(v *hostList) string {
	// The local host name may include a domain that the configured name lacks.
	short, _, _ := strings.Cut(a.localName, ".")
	for _, name := range []string{a.localName, short} {
		if h, err := a.findHost(v, name); err == nil {
			return h.Name
		}
	}
	return ""
}

// canReuseResult reports whether the earlier, finished request r also satisfies the present request
// for the operation op, so that the host's power need not be switched again.
func (a *agent) canReuseResult(r *api.Request, h *api.Host, op string) bool {
	if r.Status != api.StatusDone {
		return false
	}
	// A node that is still confirmed off needs no second power-off, however old the request is.
	if a.action == "off" {
		return h.Fenced
	}
	// After a reboot the node is on again, so only the age of the request can identify a duplicate.
	// Without this rule, the fencer's second attempt would power the node off while it boots.
	isRecent := a.requestAge(r) < duplicateWindow
	isStillOff := op == "off" && h.Fenced
	return isRecent || isStillOff
}

// wasRecentlyDenied reports whether an approver has denied the request, and the request is younger
// than requestTimeout. The agent then submits no new request, so that Pacemaker's retries do not
// ask the approver twenty times.
func (a *agent) wasRecentlyDenied(r *api.Request) bool {
	return r.Rule == ruleDenied && a.requestAge(r) < requestTimeout
}

// requestAge returns how long ago a request was created.
//
// It compares this node's clock with that of the Raft leader, and either may be ahead. If they
// differ by much, the request appears old and a new one is submitted, which errs on the side of
// fencing.
func (a *agent) requestAge(r *api.Request) time.Duration {
	return a.now().Sub(r.Time).Abs()
}

// author returns the name under which the agent's requests appear in the history.
func (a *agent) author() string { return "fence_witness on " + a.localName }

// newFenceRequest returns the body of a fencing request, without an idempotency key.
func (a *agent) newFenceRequest(h *api.Host, requester, op string) api.FenceRequest {
	return api.FenceRequest{
		Op: op, Host: h.Name, Requester: requester, By: a.author(),
		Timeout: requestTimeout.String(),
		Reason:  fmt.Sprintf("Pacemaker requested the action %s for %s", a.action, a.plug),
	}
}

// submitRequest sends a fencing request with the given idempotency key. If the witnesses report
// that the request was refused or has failed, it returns a finished request with that status and no
// error. It returns an error only if the outcome of the request is unknown.
func (a *agent) submitRequest(
	ctx context.Context, h *api.Host, requester, op, key string,
) (api.RequestStatusBody, error) {
	var body api.RequestStatusBody
	request := a.newFenceRequest(h, requester, op)
	request.IdempotencyKey = key
	a.submitting.Store(true)
	err := a.client.post(ctx, "/v1/fences", request, &body)
	a.submitting.Store(false)
	var apiErr *api.Error
	switch {
	case errors.As(err, &apiErr) && apiErr.Request != 0: // The request has finished without success.
		body.Request = &api.Request{
			ID:      apiErr.Request,
			Status:  api.StatusFailed,
			Rule:    apiErr.Rule,
			Message: apiErr.Message,
		}
		body.Explain = apiErr.Explain
		if apiErr.Code == api.CodeRefused {
			// A refusal means that a rule has rejected the request. Any other error counts as a
			// failure.
			body.Request.Status = api.StatusRefused
		}
	case err != nil:
		return body, err
	case body.Request == nil:
		return body, errors.New("the server sent an unexpected response to the fencing request. " +
			"Check that the url parameter points to a witness")
	}
	return body, nil
}

// awaitResult polls the request in body until it has finished, and updates body. It returns an
// error if the context ends first or if a poll fails.
//
// The request is in the Raft log, so any witness can report on it, and the failure of one witness
// has no effect.
func (a *agent) awaitResult(ctx context.Context, body *api.RequestStatusBody) error {
	id := body.Request.ID
	for body.Request.IsOpen() {
		wait := longPollTime
		if deadline, ok := ctx.Deadline(); ok {
			wait = min(wait, time.Until(deadline))
		}
		if wait <= 0 || ctx.Err() != nil {
			return fmt.Errorf("fencing request %d did not finish within the time limit and is still open. Check its "+
				"progress with `witnessctl events`", id)
		}
		var next api.RequestStatusBody
		query := url.Values{"wait": {wait.Round(time.Millisecond).String()}}
		if err := a.client.get(ctx, fmt.Sprintf("/v1/requests/%d", id), query, wait, &next); err != nil {
			return fmt.Errorf("the result of fencing request %d is unknown, and the request may still be running. "+
				"Check it with `witnessctl events`. Cause: %w",
				id, err)
		}
		if next.Request != nil {
			*body = next
		}
		// A witness responds at once while a request awaits approval, so pause between polls.
		if body.Request.Status == api.StatusAwaitingApproval {
			select {
			case <-ctx.Done():
			case <-time.After(firstPause):
			}
		}
	}
	return nil
}
