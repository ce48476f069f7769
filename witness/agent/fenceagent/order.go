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

	"github.com/quorate/quorate/witness/api"
)

const (
	// pollTime is how long a witness is asked to wait for the end of an order
	// before the next look.
	pollTime = 5 * time.Second
	// repeatTime is how long an order that was carried out stands for another one
	// like it, of the fencer's second attempt or of the next coordinator. No
	// machine starts, joins and is lost again within it.
	repeatTime = 15 * time.Second
	// orderTime is how long an order lasts that could not be carried out: longer than
	// any fencer waits, whose second attempt follows the first, and than an executor
	// takes. Later it would hit another situation.
	orderTime = 3 * time.Minute
	// maxAttempts is how many orders of one incident are looked at before the
	// agent gives one that is certainly new.
	maxAttempts = 32
)

// carryOut carries out off, on and reboot once.
func (a *agent) carryOut(ctx context.Context, v *view, h *api.Host) error {
	key, err := a.incident(ctx, h)
	if err != nil {
		return err
	}
	if a.action == "on" {
		return a.order(ctx, v, h, "on", key)
	}
	// A reboot is two orders and never a reset: only off can be proven.
	// A power-off that is already confirmed is not repeated, because the device may be gone by now.
	if h.Evidence.IsPowerOff() {
		fmt.Fprintf(a.out, "%s: already powered off (%s)\n", h.Name, h.Evidence)
	} else if err := a.order(ctx, v, h, "off", key); err != nil {
		return err
	}
	if a.action == "reboot" {
		// The fence is the off part: Pacemaker can go on without the other one.
		if err := a.order(ctx, v, h, "on", key); err != nil {
			fmt.Fprintf(a.errs, "fence_witness: %s is confirmed off, but powering it on again failed: %v\n", h.Name, err)
		}
	}
	return nil
}

// incident names what a request belongs to, so that all attempts of one incident
// are one order: the epoch of the cluster, which counts the moves of the vote, or
// of the leader's key.
func (a *agent) incident(ctx context.Context, h *api.Host) (string, error) {
	// Without an epoch, only the number of the attempt tells incidents apart.
	if h.Cluster == "" {
		return "-/0/" + a.action, nil
	}
	epoch, err := a.epoch(ctx, h.Cluster)
	return fmt.Sprintf("%s/%d/%s", h.Cluster, epoch, a.action), err
}

// order gives one order and waits for its end. An order of the same incident
// that is under way is followed; one that is over stands for this one only if it
// was carried out and still holds.
//
// The key ends in a number that every agent counts up from 0. The witnesses answer a key
// that they know with its order, so a second agent walks over the same orders as the
// first, and arrives at the one that is under way.
func (a *agent) order(ctx context.Context, v *view, h *api.Host, op, incident string) error {
	from := a.requester(v)
	for n := a.tried[op]; ; n++ {
		a.tried[op] = n // those before it are over, and do not hold
		attempt := strconv.Itoa(n)
		if n >= maxAttempts {
			attempt = rand.Text()
		}
		body, err := a.send(ctx, h, from, op, fmt.Sprintf("fence_witness/%s/%s/%s/%s", incident, op, h.Name, attempt))
		if err != nil {
			return err
		}
		r := body.Request
		fresh := r.ID > v.Index // its id is the index of its entry
		// An order from before our first look: its success may be about an earlier life of
		// the node.
		if !fresh && !r.IsOpen() {
			if a.denied(r) {
				return &endedError{request: r, explain: body.Explain}
			}
			now, err := a.look(ctx) // the order may have ended after h was seen
			if err != nil {
				return err
			}
			if h, err = a.find(now, h.Name); err != nil {
				return err
			}
			if !a.holds(r, h, op) {
				continue
			}
		}
		if err := a.follow(ctx, &body); err != nil {
			return err
		}
		if r = body.Request; r.Status != api.StatusDone {
			a.tried[op] = n + 1
			return &endedError{request: r, explain: body.Explain}
		}
		fmt.Fprintf(a.out, "%s: %s\n", h.Name, r.Message)
		return nil
	}
}

// requester is the host that this machine is to the witnesses, or "": they refuse the
// side that lost the vote.
func (a *agent) requester(v *view) string {
	// The host name may carry its domain, where the declaration does not.
	short, _, _ := strings.Cut(a.node, ".")
	for _, name := range []string{a.node, short} {
		if h, err := a.find(v, name); err == nil {
			return h.Name
		}
	}
	return ""
}

// holds says whether an older order that is over answers this one too.
func (a *agent) holds(r *api.Request, h *api.Host, op string) bool {
	if r.Status != api.StatusDone {
		return false
	}
	// However long ago: a node that is still proven off needs no second power-off.
	if a.action == "off" {
		return h.Fenced
	}
	// After a reboot the node is on again, so only the time can tell a repetition. Without
	// this the second attempt would hit the node while it starts.
	return a.age(r) < repeatTime || op == "off" && h.Fenced
}

// denied says whether a person has just said no: nobody wants to be asked twenty times.
func (a *agent) denied(r *api.Request) bool { return r.Rule == ruleDenied && a.age(r) < orderTime }

// age is how long ago an order was given, by two clocks.
//
// The node's and the leader's may differ either way. If by much, the order looks old and a
// new one is given, which errs towards fencing.
func (a *agent) age(r *api.Request) time.Duration {
	return a.now().Sub(r.Time).Abs()
}

// fenceOrder is an order as the witnesses take it.
func (a *agent) fenceOrder(h *api.Host, from, op string) api.FenceRequest {
	return api.FenceRequest{
		Op: op, Host: h.Name, Requester: from, By: "fence_witness on " + a.node,
		Timeout: orderTime.String(),
		Reason:  fmt.Sprintf("Pacemaker requested the action %s for %s", a.action, a.plug),
	}
}

// send returns a refusal or a failure as a request that is over, and as an error only what
// leaves the order's fate open.
func (a *agent) send(ctx context.Context, h *api.Host, from, op, key string) (api.RequestStatusBody, error) {
	var body api.RequestStatusBody
	order := a.fenceOrder(h, from, op)
	order.IdempotencyKey = key
	err := a.client.post(ctx, "/v1/fences", order, &body)
	var apiErr *api.Error
	switch {
	case errors.As(err, &apiErr) && apiErr.Request != 0: // it is over, and not done
		body.Request = &api.Request{ID: apiErr.Request, Status: api.StatusFailed, Rule: apiErr.Rule, Message: apiErr.Message}
		body.Explain = apiErr.Explain
		if apiErr.Code == api.CodeRefused {
			body.Request.Status = api.StatusRefused
		}
	case err != nil:
		return body, err
	case body.Request == nil:
		return body, errors.New("the response is not from a witness, because it does not describe the fencing request. Check the url parameter")
	}
	return body, nil
}

// follow waits for the end of an order.
//
// The order is in the log, so any witness can be asked, and the loss of one changes
// nothing.
func (a *agent) follow(ctx context.Context, body *api.RequestStatusBody) error {
	id := body.Request.ID
	for body.Request.IsOpen() {
		wait := pollTime
		if deadline, ok := ctx.Deadline(); ok {
			wait = min(wait, time.Until(deadline))
		}
		if wait <= 0 || ctx.Err() != nil {
			return fmt.Errorf("fencing request %d did not finish within the time limit and is still open. Follow it with `witnessctl events`", id)
		}
		var next api.RequestStatusBody
		query := url.Values{"wait": {wait.Round(time.Millisecond).String()}}
		if err := a.client.get(ctx, fmt.Sprintf("/v1/requests/%d", id), query, wait, &next); err != nil {
			return fmt.Errorf("the result of fencing request %d is unknown, and the request may still be running: %w", id, err)
		}
		if next.Request != nil {
			*body = next
		}
		if body.Request.Status == api.StatusAwaitingApproval { // the witness does not wait for a person
			select {
			case <-ctx.Done():
			case <-time.After(firstPause):
			}
		}
	}
	return nil
}
