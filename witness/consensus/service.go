package consensus

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/quorate/quorate/witness/health"
)

// A witness can be taken out of service in two ways. In both it does not lead, has no leader, and
// its front ends answer no client from its state.
//
//   - A suspended witness still talks to its peers, because it needs them to resume.
//   - A halted witness also refuses every peer connection, so it neither votes nor stores entries.

// serviceState records whether a witness is in service.
type serviceState struct {
	outage  atomic.Pointer[outage] // nil while the witness is in service
	changed chan struct{}          // has room for one signal, for followLeadership

	mu      sync.Mutex
	serving context.Context
	cancel  context.CancelCauseFunc
}

type outage struct {
	reason health.Impairment
	halted bool
}

// haltedError is the response of a halted peer.
type haltedError struct{ reason health.Impairment }

func (e haltedError) Error() string { return e.reason.Text() }

// ServingContext returns a context that is cancelled when this witness goes out of service. Its cause says
// why, and what the operator must do. Once the witness has resumed, Serving returns a new context.
func (n *Node) ServingContext() context.Context {
	n.service.mu.Lock()
	defer n.service.mu.Unlock()
	return n.service.serving
}

// InService reports whether clients may be answered from the state of this witness.
func (n *Node) InService() bool { return n.service.outage.Load() == nil }

// haltReason returns why this witness refuses its peers, or nil.
func (n *Node) haltReason() *health.Impairment {
	if o := n.service.outage.Load(); o != nil && o.halted {
		return &o.reason
	}
	return nil
}

func (n *Node) suspend(cause, why string) {
	n.setOutage(&outage{reason: health.Impairment{Witness: n.opts.Name, Cause: cause, Reason: why}}, false)
}

func (n *Node) halt(cause, why string) {
	n.setOutage(&outage{reason: health.Impairment{Witness: n.opts.Name, Cause: cause, Reason: why}, halted: true}, true)
	// A connection that is opened after this line sees the outage in its handshake.
	n.transport.cut(func(string) bool { return true })
}

// resume ends a suspension. It does not end a halt.
func (n *Node) resume() { n.setOutage(nil, false) }

// setOutage takes the witness out of service, or puts it back if next is nil. A halt is only
// replaced if replaceHalt is set.
func (n *Node) setOutage(next *outage, replaceHalt bool) {
	s := &n.service
	s.mu.Lock()
	defer s.mu.Unlock()
	if n.haltReason() != nil && !replaceHalt {
		return
	}
	previous := s.outage.Swap(next)
	switch {
	case previous == nil && next == nil:
		return
	case next == nil:
		s.serving, s.cancel = context.WithCancelCause(context.Background())
		n.opts.Log.Info("this witness is back in service")
	case previous != nil && *previous == *next:
		return
	default:
		if previous != nil { // The old context still has the old reason.
			s.serving, s.cancel = context.WithCancelCause(context.Background())
		}
		steps := health.FormatSteps(next.reason.NextSteps())
		s.cancel(errors.New(next.reason.Text() + ". Next steps: " + steps))
		n.opts.Log.Error(next.reason.Text(), "do", steps)
	}
	select {
	case s.changed <- struct{}{}:
	default:
	}
	n.fsm.wake()
}
