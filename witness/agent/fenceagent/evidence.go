package fenceagent

import (
	"context"
	"fmt"
	"time"

	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/witness/api"
)

// evidencePoll is how often the agent checks for other evidence while it tries to power a node off.
// Evidence is the reason why the witnesses consider a host fenced.
var evidencePoll = time.Second

// replacesPowerOff reports whether the evidence ends a fence action without any request to a
// device. This applies to an operator's confirmation and to self-fencing. Such a node needs no
// power-on, because either an operator wants it off or it boots automatically. See finishReboot for
// the exception.
func replacesPowerOff(evidence api.Evidence) bool {
	return evidence == api.EvidenceOperator || evidence == api.EvidenceSelfFenced
}

// fenceHost performs the actions off and reboot. It requests a power-off and, in parallel, waits
// for an operator's confirmation or for self-fencing. Whichever comes first ends the action.
func (a *agent) fenceHost(ctx context.Context, hosts *hostList, host *api.Host) error {
	if replacesPowerOff(host.Evidence) {
		return a.acceptEvidence(ctx, hosts, host, host.Evidence)
	}
	waitCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	found := make(chan api.Evidence, 1)
	go func() {
		evidence := a.awaitEvidence(waitCtx, host.Name)
		if a.interruptsReboot(evidence) {
			a.awaitSubmission()
		}
		found <- evidence
		cancel()
	}()
	err := a.runPowerAction(waitCtx, hosts, host)
	// If the power-off has failed, keep waiting only if Pacemaker is the caller and the node has an
	// armed SBD watchdog. Without SBD there is nothing more to wait for, and Pacemaker may have
	// another fencing level to try.
	selfFences := host.SelfFencing != nil && host.SelfFencing.Armed
	// a.interactive is set if an operator, and not Pacemaker, has called the agent.
	if err == nil || a.interactive || !selfFences {
		cancel()
	}
	evidence := <-found
	switch {
	case err == nil && a.interruptsReboot(evidence):
		// The evidence may have interrupted the reboot between its power-off and its power-on.
		a.finishReboot(ctx, hosts, host)
		return nil
	case err == nil:
		return nil
	case evidence != "":
		return a.acceptEvidence(ctx, hosts, host, evidence)
	case selfFences:
		return fmt.Errorf("%w. The witnesses also cannot confirm yet that SBD has reset the node, so try "+
			"again later. %s", err, host.SelfFencing.Reason)
	}
	return err
}

// awaitEvidence polls the named host until it has evidence that makes a power-off unnecessary, and
// returns that evidence. It returns "" when the context ends.
func (a *agent) awaitEvidence(ctx context.Context, name string) api.Evidence {
	for {
		select {
		case <-ctx.Done():
			return ""
		case <-time.After(evidencePoll):
		}
		v, err := a.readHosts(ctx)
		if err != nil {
			continue
		}
		h, err := a.findHost(v, name)
		if err == nil && replacesPowerOff(h.Evidence) {
			return h.Evidence
		}
	}
}

// acceptEvidence ends the action for a host that is already fenced, and prints the reason. It fails
// only if it cannot write that message.
func (a *agent) acceptEvidence(ctx context.Context, hosts *hostList, host *api.Host, evidence api.Evidence) error {
	reason := "An operator has confirmed that it is off"
	if evidence == api.EvidenceSelfFenced {
		reason = "Its SBD watchdog has had enough time to reset it"
	}
	_, err := fmt.Fprintln(a.out, usererror.Wrap(host.Name+" is already fenced, so no power-off is needed. "+reason))
	if a.interruptsReboot(evidence) {
		a.finishReboot(ctx, hosts, host)
	}
	return err
}
