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
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery/webhook"
)

const (
	pollInterval   = 250 * time.Millisecond // pollInterval is the time between two checks of an outbox.
	attemptTimeout = 10 * time.Second
	raftTimeout    = 2 * time.Second // raftTimeout limits a Raft barrier or a proposal.
	// maxBackoff limits the wait after a failure, unless the receiver asks for more.
	maxBackoff = 30 * time.Second
	// recheckMargin is the time between the last retry and the receiver-failing alert.
	recheckMargin = 2 * time.Second
	// rejectedRetryDelay is the wait before a message that was rejected for its content is sent
	// again.
	rejectedRetryDelay = 15 * time.Minute
	// maxMissedAlerts is the number of alerts, resolved before their delivery, above which they are
	// combined into one digest.
	maxMissedAlerts = 3
)

// deliveryWorker delivers the pending notifications of one outbox to one target of a receiver, one
// message at a time.
type deliveryWorker struct {
	*Notifier
	receiver    *receiver
	targetIndex int
	outbox      alert.Outbox
	// isLocal is true for the outbox of the no-quorum alert, which is not in the Raft log.
	isLocal      bool
	sent, failed prometheus.Counter
	failureText  atomic.Pointer[string] // failureText says why a notification is undelivered, or is nil.

	notes            map[uint64]alertNote // notes is indexed by alert ID.
	preferredWitness string               // preferredWitness is the witness that made the last successful delivery.
	backoff          time.Duration        // backoff is the wait after the last failure.
	failingSince     time.Time            // failingSince is when the current series of failures began.
	idleState        alert.State          // While the outbox equals idleState, there is nothing to do until wakeAt.
	wakeAt           time.Time
	// syncedState is the state that an Alertmanager last got. It gets all alerts again at resendAt.
	syncedState alert.State
	resendAt    time.Time
}

// alertNote is what a worker remembers about an alert in addition to the outbox. It is not
// replicated, and a new leader does no harm without it.
type alertNote struct {
	// rejectedNotification is the number of the notification that the receiver rejected.
	rejectedNotification int
	retryAt              time.Time // retryAt is when the rejected notification is sent again.
	// rejection is the error text of the rejection.
	rejection string
	// forwardedAck is the number of the notification whose acknowledgment was sent to PagerDuty.
	forwardedAck int
	obsolete     bool // obsolete means that the alert must not be sent; see dropObsoleteLocalAlerts.
}

// run delivers notifications until ctx is canceled.
func (l *deliveryWorker) run(ctx context.Context) {
	for wait := time.Duration(0); retry.Sleep(ctx, wait); {
		wait = l.deliverNext(ctx)
	}
}

// deliverNext makes one delivery if one is due, and returns how long to wait before the next call.
func (l *deliveryWorker) deliverNext(ctx context.Context) time.Duration {
	alerts := l.outbox.State()
	if alerts == nil {
		l.failureText.Store(nil)
		l.backoff = 0
		l.wakeAt = time.Time{}
		l.resendAt = time.Time{}
		return pollInterval
	}
	if *alerts == l.idleState && time.Now().Before(l.wakeAt) {
		return pollInterval
	}
	if l.isLocal {
		l.dropObsoleteLocalAlerts(ctx, alerts)
	}
	request, due := l.nextRequest(alerts)
	// Confirm the quorum and read the outbox again. A leader that does not know that it was deposed
	// would otherwise send an alert that is resolved, or that its successor has already sent.
	if due && !l.isLocal {
		if !l.confirmQuorum(ctx) {
			return pollInterval
		}
		if alerts = l.outbox.State(); alerts == nil {
			return pollInterval
		}
		request, due = l.nextRequest(alerts)
	}
	if !due {
		l.enterIdle(alerts)
		return pollInterval
	}
	stopReporting := l.reportDelay()
	delivered, err := l.deliverViaAnyWitness(ctx, request, alerts)
	stopReporting()
	if err != nil {
		return l.handleFailure(ctx, request, alerts, err)
	}
	l.backoff = 0
	if len(request.Alerts) == 0 {
		// A request without alert IDs has sent all alerts to an Alertmanager.
		l.syncedState = *alerts
		l.resendAt = time.Now().Add(l.receiver.targets[l.targetIndex].(*alertmanager).resendInterval)
	} else if a := alerts.Alert(request.Alerts[0]); request.Ack {
		l.notes[a.ID] = alertNote{forwardedAck: a.Ack.Notification}
	}
	for _, d := range delivered {
		l.recordDelivery(ctx, d)
	}
	if l.receiver.Driver == alert.DriverSlack {
		return time.Second // Slack accepts one message per second.
	}
	return pollInterval / 25
}

// reportDelay reports a delivery that takes long, until stop is called. A mail server may take
// minutes to reply, and operators should learn of the delay through another receiver.
func (l *deliveryWorker) reportDelay() (stop func()) {
	text := "the delivery of a notification has taken more than " + maxBackoff.String() +
		". The witness is still waiting for the receiver's reply"
	timer := panics.AfterFunc(maxBackoff, func() { l.failureText.CompareAndSwap(nil, &text) })
	return func() {
		timer.Stop()
		l.failureText.CompareAndSwap(&text, nil)
	}
}

// nextRequest returns the next delivery to make, and whether there is one. An Alertmanager first
// gets all alerts if they have changed or its resend time has come. Then come open alerts by
// descending rank, resolutions, alerts that were resolved before their delivery, and finally
// acknowledgments for PagerDuty.
func (l *deliveryWorker) nextRequest(alerts *alert.State) (deliveryRequest, bool) {
	request, now := deliveryRequest{Receiver: l.receiver.Name, Target: l.targetIndex}, time.Now()
	all := l.relevantAlerts(alerts)
	_, isAlertmanager := l.receiver.targets[l.targetIndex].(*alertmanager)
	_, isPagerDuty := l.receiver.targets[l.targetIndex].(*pagerDuty)
	needsSync := *alerts != l.syncedState || !now.Before(l.resendAt)
	if isAlertmanager && len(all) > 0 && needsSync {
		return request, true
	}
	var open, resolved, missed, acknowledged []uint64
	for _, a := range all {
		d := a.Delivery(l.receiver.Name)
		note := l.notes[a.ID]
		hasNewAck := a.IsOpen() && a.IsAcknowledged() && note.forwardedAck != a.Ack.Notification
		switch {
		case note.rejectedNotification == a.Notification && now.Before(note.retryAt):
			// The receiver rejected this notification, and it is too early to retry.
		case isResolvedUndelivered(a, d):
			missed = append(missed, a.ID)
		case isAlertmanager:
			// An Alertmanager gets the remaining alerts all at once, through the request above.
		case d.LastDelivered < d.LastDue && a.IsOpen():
			open = append(open, a.ID)
		case d.LastDelivered < d.LastDue:
			resolved = append(resolved, a.ID)
		case isPagerDuty && hasNewAck:
			acknowledged = append(acknowledged, a.ID)
		}
	}
	slices.SortStableFunc(open, func(a, b uint64) int { return alerts.Alert(b).Rank - alerts.Alert(a).Rank })
	switch single := slices.Concat(open, resolved, missed); {
	case len(open)+len(resolved) == 0 && len(missed) > maxMissedAlerts:
		request.Alerts = missed
	case len(single) > 0:
		request.Alerts = single[:1]
	case len(acknowledged) > 0:
		request.Alerts = acknowledged[:1]
		request.Ack = true
	}
	return request, len(request.Alerts) > 0
}

// relevantAlerts returns the alerts for the worker's receiver, oldest first and without the
// obsolete ones.
func (l *deliveryWorker) relevantAlerts(alerts *alert.State) []*alert.Alert {
	return slices.DeleteFunc(alertsForReceiver(alerts, l.receiver.Name), func(a *alert.Alert) bool {
		return l.notes[a.ID].obsolete
	})
}

// enterIdle records that nothing is due for the given alerts, and sets the time of the next resend
// or retry. It deletes the notes that are no longer needed. Afterward, only a rejected notification
// that awaits its retry counts as a failure.
func (l *deliveryWorker) enterIdle(alerts *alert.State) {
	l.idleState = *alerts
	l.wakeAt = time.Now().Add(time.Hour)
	l.backoff = 0
	if l.resendAt.After(time.Now()) {
		l.wakeAt = l.resendAt
	}
	maps.DeleteFunc(l.notes, func(id uint64, n alertNote) bool {
		a := alerts.Alert(id)
		if a == nil {
			return true
		}
		resolutionDelivered := !a.IsOpen() && a.Delivery(l.receiver.Name).LastDelivered == a.Notification
		return resolutionDelivered && !n.obsolete
	})
	var failureText *string
	for _, id := range slices.Sorted(maps.Keys(l.notes)) {
		n := l.notes[id]
		if n.rejectedNotification == alerts.Alert(id).Notification && n.retryAt.After(time.Now()) {
			failureText = &n.rejection
			if n.retryAt.Before(l.wakeAt) {
				l.wakeAt = n.retryAt
			}
		}
	}
	l.failureText.Store(failureText)
}

// handleFailure counts and reports a failed delivery, and returns how long to wait. The wait
// doubles with each failure up to maxBackoff. It is maxBackoff at once for a final failure, which
// is one that a retry is not expected to fix. The receiver may ask for up to an hour.
func (l *deliveryWorker) handleFailure(
	ctx context.Context, request deliveryRequest, alerts *alert.State, err error,
) time.Duration {
	if ctx.Err() != nil {
		return 0
	}
	l.failed.Inc()
	f := asFailure(err)
	if l.failureText.Swap(&f.Text) == nil {
		l.Log.Warn("cannot deliver alerts to a receiver", "receiver", l.receiver.Name, "err", f.Text)
	}
	// If the receiver rejects this one message, postpone only its alerts, so that the others need
	// not wait.
	if isMessageRejected(f) && len(request.Alerts) > 0 {
		for _, id := range request.Alerts {
			l.notes[id] = alertNote{
				rejectedNotification: alerts.Alert(id).Notification,
				retryAt:              time.Now().Add(rejectedRetryDelay),
				rejection:            f.Text,
			}
		}
		return time.Second
	}
	if l.backoff == 0 {
		l.failingSince = time.Now()
	}
	l.backoff = min(max(2*l.backoff, time.Second), maxBackoff)
	wait := l.backoff
	if f.Final {
		wait = maxBackoff
	}
	// A failure is reported until all notifications are delivered. Retry shortly before it raises an
	// alert, because the receiver may have recovered during the backoff.
	recheckAt := l.failingSince.Add(alert.KindOf(alert.ReceiverFailing).NotifyAfter - recheckMargin)
	if untilRecheck := time.Until(recheckAt); untilRecheck > 0 {
		wait = min(wait, untilRecheck)
	}
	return max(wait, min(f.Wait, time.Hour))
}

// asFailure returns the [webhook.Failure] in err, or a new non-final one with the text of err.
func asFailure(err error) *webhook.Failure {
	if f, ok := errors.AsType[*webhook.Failure](err); ok {
		return f
	}
	return &webhook.Failure{Text: err.Error()}
}

// isMessageRejected reports whether the receiver rejected the content of one message, so that it
// may still accept others.
func isMessageRejected(f *webhook.Failure) bool {
	switch f.Status {
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity:
		return true
	}
	return false
}

// recordDelivery records a delivery in the outbox, and retries until that succeeds or conflicts. It
// tries once even if ctx is canceled, because a delivery that is not recorded is sent again.
func (l *deliveryWorker) recordDelivery(ctx context.Context, d alert.Delivered) {
	for {
		rctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), raftTimeout)
		err := l.outbox.RecordDelivery(rctx, d)
		cancel()
		if err == nil {
			l.sent.Inc()
		}
		if err == nil || entry.ErrorCode(err) == entry.CodeConflict || !retry.Sleep(ctx, pollInterval) {
			return
		}
	}
}

// dropObsoleteLocalAlerts marks a local no-quorum alert as obsolete if it could not be delivered,
// and the witness regains quorum and finds that the others raised an alert at about the same time.
// The others then had a quorum, and have already reported the problem.
func (l *deliveryWorker) dropObsoleteLocalAlerts(ctx context.Context, alerts *alert.State) {
	if l.failureText.Load() == nil || !l.confirmQuorum(ctx) {
		return
	}
	for _, a := range l.relevantAlerts(alerts) {
		for _, other := range l.Node.State().Alerts.All() {
			raisedAtSameTime := other.RaisedAt >= a.Since && other.RaisedAt <= a.RaisedAt+maxBackoff.Milliseconds()
			if a.Delivery(l.receiver.Name).LastDelivered == 0 && raisedAtSameTime {
				l.notes[a.ID] = alertNote{obsolete: true}
			}
		}
	}
}
