package fenceagent

import (
	"context"
	"fmt"
	"time"

	"github.com/quorate/quorate/witness/api"
)

// evidencePoll is how often the agent looks for other evidence while it tries to power a node off.
var evidencePoll = time.Second

// replacesPowerOff reports whether evidence ends a fence action without any request to a device.
// A reboot does not power such a node on: an operator wants it off, or it boots automatically.
func replacesPowerOff(g api.Evidence) bool {
	return g == api.EvidenceOperator || g == api.EvidenceSelfFenced
}

// fence performs the actions off and reboot. It requests a power-off and, in parallel, waits for
// an operator's confirmation or for self-fencing. Whichever comes first ends the action.
func (a *agent) fence(ctx context.Context, v *view, h *api.Host) error {
	if replacesPowerOff(h.Evidence) {
		return a.acceptEvidence(h.Name, h.Evidence)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	found := make(chan api.Evidence, 1)
	go func() {
		found <- a.awaitEvidence(ctx, h.Name)
		cancel()
	}()
	err := a.power(ctx, v, h)
	if err == nil {
		return nil
	}
	// Without SBD there is nothing more to wait for, and Pacemaker may have another fencing level.
	selfFences := h.SelfFencing != nil && h.SelfFencing.Armed
	if a.byHand || !selfFences {
		cancel()
	}
	if grade := <-found; grade != "" {
		return a.acceptEvidence(h.Name, grade)
	}
	if selfFences {
		return fmt.Errorf("%w. The node could also fence itself with its SBD watchdog. Self-fencing by SBD is not confirmed yet either: %s", err, h.SelfFencing.Reason)
	}
	return err
}

// awaitEvidence returns the first evidence that makes our own power-off unnecessary, or "" when
// the context ends.
func (a *agent) awaitEvidence(ctx context.Context, name string) api.Evidence {
	for {
		select {
		case <-ctx.Done():
			return ""
		case <-time.After(evidencePoll):
		}
		v, err := a.look(ctx)
		if err != nil {
			continue
		}
		h, err := a.find(v, name)
		if err == nil && replacesPowerOff(h.Evidence) {
			return h.Evidence
		}
	}
}

func (a *agent) acceptEvidence(name string, grade api.Evidence) error {
	_, err := fmt.Fprintf(a.out, "%s is already fenced (evidence: %s), so this call did not power it off\n", name, grade)
	return err
}
