package notify

import (
	"context"
	"net/mail"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/recovery/webhook"
)

// maxQueuedMails is the number of mails kept for one recipient. The oldest are dropped first.
const maxQueuedMails = 100

// mailQueue holds the mails that the server rejected for some recipients and accepted for others.
// It is kept in the memory of the witness that sent them.
type mailQueue struct {
	mu       sync.Mutex
	backlogs []*backlog
}

// backlog holds the mails that one recipient has not received yet.
type backlog struct {
	to      *mail.Address
	mails   []*message // Only the newest mail about each alert is kept.
	failure string
	pause   time.Duration
	retryAt time.Time
}

// postponeRetry records a failure and schedules the next retry. The pause doubles up to maxBackoff,
// and is rejectedRetryDelay after a permanent rejection.
func (b *backlog) postponeRetry(f *webhook.Failure) {
	b.failure = f.Text
	b.pause = min(max(2*b.pause, time.Second), maxBackoff)
	if f.Final {
		b.pause = rejectedRetryDelay
	}
	b.retryAt = time.Now().Add(b.pause)
}

// dropAlert removes the queued mail about the alert with the given key.
func (b *backlog) dropAlert(key string) {
	b.mails = slices.DeleteFunc(b.mails, func(m *message) bool { return m.key == key })
}

// backlogOf returns the backlog of a recipient, and creates it if necessary. The caller must hold
// q.mu.
func (q *mailQueue) backlogOf(to *mail.Address) *backlog {
	i := slices.IndexFunc(q.backlogs, func(b *backlog) bool { return b.to == to })
	if i < 0 {
		i = len(q.backlogs)
		q.backlogs = append(q.backlogs, &backlog{to: to})
	}
	return q.backlogs[i]
}

// addRejected queues a mail that was rejected for a recipient. It replaces an older mail about the
// same alert.
func (q *mailQueue) addRejected(to *mail.Address, m *message, f *webhook.Failure) {
	q.mu.Lock()
	defer q.mu.Unlock()
	b := q.backlogOf(to)
	b.dropAlert(m.key)
	b.mails = append(b.mails, m)
	b.mails = b.mails[max(0, len(b.mails)-maxQueuedMails):]
	b.postponeRetry(f)
}

// supersedeMail records that a recipient received a new mail. An older mail about the same alert is
// dropped, and the others are retried at once.
func (q *mailQueue) supersedeMail(to *mail.Address, m *message) {
	q.mu.Lock()
	defer q.mu.Unlock()
	b := q.backlogOf(to)
	b.dropAlert(m.key)
	b.pause = 0
	b.retryAt = time.Time{}
}

// nextDueMail returns the oldest queued mail of a recipient if it is time to retry it, or nil.
func (q *mailQueue) nextDueMail(to *mail.Address) *message {
	q.mu.Lock()
	defer q.mu.Unlock()
	if b := q.backlogOf(to); len(b.mails) > 0 && !time.Now().Before(b.retryAt) {
		return b.mails[0]
	}
	return nil
}

// finishRetry removes a mail from the queue if err is nil, and otherwise postpones the recipient's
// next retry.
func (q *mailQueue) finishRetry(to *mail.Address, m *message, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	b := q.backlogOf(to)
	if err != nil {
		b.postponeRetry(asFailure(err))
		return
	}
	b.mails = slices.DeleteFunc(b.mails, func(queued *message) bool { return queued == m })
	b.pause = 0
}

// lastFailures returns the last error of each recipient that has queued mails. These errors raise
// the alert for a failing receiver even if other recipients get their mail.
func (q *mailQueue) lastFailures() (out []string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, b := range q.backlogs {
		if len(b.mails) > 0 {
			out = append(out, b.failure)
		}
	}
	return out
}

// retryQueued sends the queued mails until ctx is canceled, and drops those that are outdated. It
// calls failed after each failed attempt.
func (s *mailer) retryQueued(ctx context.Context, isOutdated func(*message) bool, failed func(error)) {
	for retry.Sleep(ctx, pollInterval) {
		for _, to := range s.to {
			m := s.queue.nextDueMail(to)
			if m == nil {
				continue
			}
			var err error
			if !isOutdated(m) {
				_, err = s.runTransaction(ctx, m, []*mail.Address{to})
			}
			s.queue.finishRetry(to, m, err)
			if err != nil && ctx.Err() == nil {
				failed(err)
			}
		}
	}
}

// isOutdated reports whether any witness has sent a later message about the same alert. A queued
// mail must not announce a problem after its resolution.
func (c *Notifier) isOutdated(receiver string, m *message) bool {
	// The Raft log records no later mail for the in-memory no-quorum alert or for a one-shot
	// message, which no resolution follows. For a kind with SkipResolved, the resolution is not
	// mailed.
	if m.isLocal || m.isOneShot || alert.KindOf(m.currentStage().Kind).SkipResolved {
		return false
	}
	current := c.Node.State().Alerts.Alert(m.alert.ID)
	return current != nil && current.Delivery(receiver).LastDelivered > m.alert.Notification
}
