package consensus

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/quorate/quorate/witness/health"
)

// A witness can be taken out of service in two ways. In both, it does not act as the leader,
// reports no leader, and its APIs serve no client from its state.
//
//   - A suspended witness still talks to its peers, because it needs them to resume.
//   - A halted witness also refuses every peer connection, so it neither votes nor stores entries.

// serviceState records whether a witness is in service.
type serviceState struct {
	outage  atomic.Pointer[outage] // outage is nil while the witness is in service.
	changed chan struct{}          // changed signals a change to trackOwnLeadership. Its capacity is 1.

	mu      sync.Mutex
	serving context.Context
	cancel  context.CancelCauseFunc
}

// outage says why a witness is out of service, and whether it is halted or only suspended.
type outage struct {
	reason health.Impairment
	halted bool
}

// haltedError is the response of a halted peer.
type haltedError struct{ reason health.Impairment }

func (e haltedError) Error() string { return e.reason.Text() }

// ServingContext returns a context that is canceled when this witness goes out of service. Its
// cause gives the reason, and says what the operator must do. Once the witness has resumed,
// ServingContext returns a new context.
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

// suspend takes the witness out of service, but keeps its peer connections. It does not replace a
// halt.
func (n *Node) suspend(cause, reason string) {
	n.setOutage(&outage{reason: health.Impairment{Witness: n.opts.Name, Cause: cause, Reason: reason}}, false)
}

// halt takes the witness out of service, and closes all its peer connections.
func (n *Node) halt(cause, reason string) {
	n.setOutage(&outage{reason: health.Impairment{Witness: n.opts.Name, Cause: cause, Reason: reason}, halted: true},
		true)
	// A connection that is opened after this line sees the outage in its handshake.
	n.transport.disconnectByName(func(string) bool { return true })
}

// resume ends a suspension. It does not end a halt.
func (n *Node) resume() { n.setOutage(nil, false) }

// setOutage takes the witness out of service, or puts it back if next is nil. A halt is only
// replaced if replaceHalt is set. On a change, setOutage cancels or renews the serving context, and
// wakes the leadership loop and all readers of the state.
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
	n.fsm.wakeReaders()
}
