package notify

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery/webhook"
)

const (
	every       = 250 * time.Millisecond // between two looks at an outbox
	attemptTime = 10 * time.Second
	logTime     = 2 * time.Second  // for a barrier or a proposal
	maxPause    = 30 * time.Second // after failures, unless the receiver asks for more
	refusedFor  = 15 * time.Minute // before a message is offered again that was refused for what it is
	maxLate     = 3                // more alerts that ended untold are one message
)

// lane takes what one outbox owes to one target, a message at a time.
type lane struct {
	*Notifier
	to           *receiver
	target       int
	box          alert.Outbox
	lone         bool
	sent, failed prometheus.Counter
	fault        atomic.Pointer[string] // why something has not been taken

	notes  map[uint64]note // by alert
	via    string          // the witness that got through last
	pause  time.Duration   // after the last failure
	idle   alert.State     // on which there is nothing to do before wake
	wake   time.Time
	synced alert.State // that an Alertmanager has got, and gets again at resend
	resend time.Time
}

// note is what a lane knows of an alert beside the board. A new leader does no harm without it.
type note struct {
	notice  int       // that was refused
	again   time.Time // at which it is offered again
	refusal string
	acked   int  // the notice whose acknowledgement was passed on
	moot    bool // see [lane.review]
}

func (l *lane) run(ctx context.Context) {
	for wait := time.Duration(0); retry.Sleep(ctx, wait); {
		wait = l.step(ctx)
	}
}

// step makes one delivery, if there is one to make, and returns how long to wait before the next.
func (l *lane) step(ctx context.Context) time.Duration {
	board := l.box.State()
	if board == nil {
		l.fault.Store(nil)
		l.pause, l.wake, l.resend = 0, time.Time{}, time.Time{}
		return every
	}
	if *board == l.idle && time.Now().Before(l.wake) {
		return every
	}
	if l.lone {
		l.review(ctx, board)
	}
	o, due := l.next(board)
	if due && !l.lone { // a leader that was deposed unawares would send what is over, or what the next has sent
		if !l.barrier(ctx) {
			return every
		}
		if board = l.box.State(); board == nil {
			return every
		}
		o, due = l.next(board)
	}
	if !due {
		l.rest(board)
		return every
	}
	stopReporting := l.reportDelay()
	taken, err := l.deliver(ctx, o, board)
	stopReporting()
	if err != nil {
		return l.fail(ctx, o, board, err)
	}
	if l.pause = 0; len(o.Alerts) == 0 {
		l.synced, l.resend = *board, time.Now().Add(l.to.targets[l.target].(*alertmanager).resend)
	} else if a := board.Alert(o.Alerts[0]); o.Ack {
		l.notes[a.ID] = note{acked: a.Ack.Notification}
	}
	for _, d := range taken {
		l.record(ctx, d)
	}
	return textutil.Either(l.to.Driver == alert.DriverSlack, time.Second, every/25) // Slack takes one a second
}

// reportDelay reports a delivery that takes long, until stop is called. A mail server may take
// minutes to reply, and operators should learn of the delay through another receiver.
func (l *lane) reportDelay() (stop func()) {
	text := "the delivery of a notification has taken more than " + maxPause.String() + ". The witness is still waiting for the receiver's reply"
	timer := panics.AfterFunc(maxPause, func() { l.fault.CompareAndSwap(nil, &text) })
	return func() {
		timer.Stop()
		l.fault.CompareAndSwap(&text, nil)
	}
}

// next returns what is to be sent: what is open comes before what has ended.
func (l *lane) next(board *alert.State) (order, bool) {
	o, now := order{Receiver: l.to.Name, Target: l.target}, time.Now()
	all := l.mine(board)
	_, syncs := l.to.targets[l.target].(*alertmanager)
	_, acks := l.to.targets[l.target].(*pagerDuty)
	if syncs && len(all) > 0 && (*board != l.synced || !now.Before(l.resend)) {
		return o, true
	}
	var open, ended, missed, heeded []uint64
	for _, a := range all {
		switch d, n := a.Delivery(l.to.Name), l.notes[a.ID]; {
		case n.notice == a.Notification && now.Before(n.again):
		case late(a, d):
			missed = append(missed, a.ID)
		case syncs:
		case d.LastDelivered < d.LastDue && a.IsOpen():
			open = append(open, a.ID)
		case d.LastDelivered < d.LastDue:
			ended = append(ended, a.ID)
		case acks && a.IsOpen() && a.IsAcknowledged() && n.acked != a.Ack.Notification:
			heeded = append(heeded, a.ID)
		}
	}
	slices.SortStableFunc(open, func(a, b uint64) int { return board.Alert(b).Rank - board.Alert(a).Rank })
	switch single := slices.Concat(open, ended, missed); {
	case len(open)+len(ended) == 0 && len(missed) > maxLate:
		o.Alerts = missed
	case len(single) > 0:
		o.Alerts = single[:1]
	case len(heeded) > 0:
		o.Alerts, o.Ack = heeded[:1], true
	}
	return o, len(o.Alerts) > 0
}

func (l *lane) mine(board *alert.State) []*alert.Alert {
	return slices.DeleteFunc(owed(board, l.to.Name), func(a *alert.Alert) bool { return l.notes[a.ID].moot })
}

// rest notes that nothing is to be done now. Only what was refused is still a fault.
func (l *lane) rest(board *alert.State) {
	l.idle, l.wake, l.pause = *board, time.Now().Add(time.Hour), 0
	if l.resend.After(time.Now()) {
		l.wake = l.resend
	}
	maps.DeleteFunc(l.notes, func(id uint64, n note) bool {
		a := board.Alert(id)
		return a == nil || !n.moot && !a.IsOpen() && a.Delivery(l.to.Name).LastDelivered == a.Notification
	})
	var fault *string
	for _, id := range slices.Sorted(maps.Keys(l.notes)) {
		if n := l.notes[id]; n.notice == board.Alert(id).Notification && n.again.After(time.Now()) {
			fault = &n.refusal
			if n.again.Before(l.wake) {
				l.wake = n.again
			}
		}
	}
	l.fault.Store(fault)
}

// fail notes a failure, and returns how long to wait.
func (l *lane) fail(ctx context.Context, o order, board *alert.State, err error) time.Duration {
	if ctx.Err() != nil {
		return 0
	}
	l.failed.Inc()
	f := failure(err)
	if l.fault.Swap(&f.Text) == nil {
		l.Log.Warn("cannot deliver alerts to a receiver", "receiver", l.to.Name, "err", f.Text)
	}
	if refused(f) && len(o.Alerts) > 0 { // the others need not wait for it
		for _, id := range o.Alerts {
			l.notes[id] = note{notice: board.Alert(id).Notification, again: time.Now().Add(refusedFor), refusal: f.Text}
		}
		return time.Second
	}
	l.pause = min(max(2*l.pause, time.Second), maxPause)
	return max(textutil.Either(f.Final, maxPause, l.pause), min(f.Wait, time.Hour))
}

func failure(err error) *webhook.Failure {
	if f, ok := errors.AsType[*webhook.Failure](err); ok {
		return f
	}
	return &webhook.Failure{Text: err.Error()}
}

// refused says whether a receiver does not like the message itself.
func refused(f *webhook.Failure) bool {
	return f.Status == http.StatusBadRequest || f.Status == http.StatusRequestEntityTooLarge || f.Status == http.StatusUnprocessableEntity
}

// record insists, and tries once even when the witness stops: what is not recorded is sent again.
func (l *lane) record(ctx context.Context, d alert.Delivered) {
	for {
		rctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), logTime)
		err := l.box.RecordDelivery(rctx, d)
		cancel()
		if err == nil {
			l.sent.Inc()
		}
		if err == nil || entry.ErrorCode(err) == entry.CodeConflict || !retry.Sleep(ctx, every) {
			return
		}
	}
}

// review drops a lone alert that could not be delivered, if the witness is back and finds that the others have raised an
// alert meanwhile: they had a majority, and have told what there was to tell.
func (l *lane) review(ctx context.Context, board *alert.State) {
	if l.fault.Load() == nil || !l.barrier(ctx) {
		return
	}
	for _, a := range l.mine(board) {
		for _, other := range l.Node.State().Alerts.All() {
			if a.Delivery(l.to.Name).LastDelivered == 0 && other.RaisedAt >= a.Since && other.RaisedAt <= a.RaisedAt+maxPause.Milliseconds() {
				l.notes[a.ID] = note{moot: true}
			}
		}
	}
}
