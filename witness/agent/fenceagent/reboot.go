package fenceagent

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/witness/api"
)

// These limit how long awaitSubmission and finishReboot may delay Pacemaker's failover.
const (
	submissionTimeout   = time.Second
	finishRebootTimeout = 5 * time.Second
)

// interruptsReboot reports whether the action is a reboot that the evidence ends early, although the
// node is meant to run again.
func (a *agent) interruptsReboot(evidence api.Evidence) bool {
	return a.action == "reboot" && evidence == api.EvidenceSelfFenced
}

// awaitSubmission waits briefly for a request that is being submitted. If the submission were
// interrupted, the request could reach the Raft log after finishReboot has looked for it.
func (a *agent) awaitSubmission() {
	for end := time.Now().Add(submissionTimeout); a.submitting.Load() && time.Now().Before(end); {
		time.Sleep(10 * time.Millisecond)
	}
}

// finishReboot keeps a reboot that ends with self-fencing from leaving the node off. The power-off
// of this call, or of an earlier one, may still be in progress. finishReboot cancels that power-off,
// or requests a power-on if a device has already received the command.
//
// It does not wait for the power-on, which the witnesses start when the power-off has ended. The
// node is fenced either way, so a failure only causes a warning.
func (a *agent) finishReboot(ctx context.Context, hosts *hostList, host *api.Host) {
	ctx, cancel := context.WithTimeout(ctx, finishRebootTimeout)
	defer cancel()
	mayBeOff, err := a.cancelPowerOffs(ctx, host)
	if err == nil && mayBeOff {
		err = a.requestPowerOn(ctx, hosts, host)
	}
	if err != nil {
		fmt.Fprintf(a.errOut, "fence_witness: %[1]s is fenced, but the power-off for its reboot may leave it off. "+
			"If it does not boot, run `witnessctl fence on %[1]s`. Cause: %[2]v\n", host.Name, err)
	}
}

// cancelPowerOffs cancels the power-offs that fence agents have requested for a reboot of the host
// since its last power-on. It reports whether one of them may have reached a fence device.
func (a *agent) cancelPowerOffs(ctx context.Context, host *api.Host) (mayBeOff bool, err error) {
	var history api.RequestsBody
	if err := a.client.get(ctx, "/v1/requests", url.Values{"host": {host.Name}}, 0, &history); err != nil {
		return false, err
	}
	for _, r := range history.Requests { // The newest request comes first.
		switch {
		case r.Effect == api.EffectNone:
		case r.Kind != "fence-off":
			return mayBeOff, nil
		case !r.IsOpen() && a.now().Sub(r.EndedAt).Abs() > requestTimeout:
			return mayBeOff, nil // The request belongs to an earlier failure.
		case !isPowerOffForReboot(r.Request):
			return false, nil // Someone else wants the host to stay off.
		case r.Effect != api.EffectPending || a.cancelRequest(ctx, r.ID) != nil:
			mayBeOff = true
		}
	}
	return mayBeOff, nil
}

// isPowerOffForReboot reports whether a fence agent has submitted the request as the first step of
// a reboot. See submitAndWait for the format of the idempotency key.
func isPowerOffForReboot(r *api.Request) bool {
	return strings.HasPrefix(r.IdempotencyKey, keyPrefix) && strings.Contains(r.IdempotencyKey, "/reboot/off/")
}

// cancelRequest returns nil only if no device has received or will receive a command for the request.
func (a *agent) cancelRequest(ctx context.Context, id uint64) error {
	reason := api.ReasonRequest{
		By: a.author(), Reason: "the node is considered self-fenced by SBD, so no power-off is needed",
	}
	var body api.RequestStatusBody
	return a.client.post(ctx, fmt.Sprintf("/v1/requests/%d/cancel", id), reason, &body)
}

// requestPowerOn submits a power-on, and does not wait for its result.
func (a *agent) requestPowerOn(ctx context.Context, hosts *hostList, host *api.Host) error {
	body, err := a.submitRequest(ctx, host, a.requesterName(hosts), api.OpOn, keyPrefix+rand.Text())
	if err != nil {
		return err
	}
	if !body.Request.IsOpen() && body.Request.Status != api.StatusDone {
		return &unsuccessfulRequestError{request: body.Request, explain: body.Explain}
	}
	fmt.Fprintln(a.out, usererror.Wrap(fmt.Sprintf(
		"The power-off of %s had already started, so a power-on was requested (request %d)",
		host.Name, body.Request.ID)))
	return nil
}
