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

// backlog is what one recipient has not received yet.
type backlog struct {
	to      *mail.Address
	mails   []*message // Only the newest mail about each alert is kept.
	failure string
	pause   time.Duration
	retryAt time.Time
}

func (b *backlog) postpone(f *webhook.Failure) {
	b.failure = f.Text
	b.pause = min(max(2*b.pause, time.Second), maxPause)
	if f.Final {
		b.pause = refusedFor
	}
	b.retryAt = time.Now().Add(b.pause)
}

func (b *backlog) dropAlert(key string) {
	b.mails = slices.DeleteFunc(b.mails, func(m *message) bool { return m.key == key })
}

// backlogOf requires the lock.
func (q *mailQueue) backlogOf(to *mail.Address) *backlog {
	i := slices.IndexFunc(q.backlogs, func(b *backlog) bool { return b.to == to })
	if i < 0 {
		i = len(q.backlogs)
		q.backlogs = append(q.backlogs, &backlog{to: to})
	}
	return q.backlogs[i]
}

// add queues a mail that was rejected for a recipient.
func (q *mailQueue) add(to *mail.Address, m *message, f *webhook.Failure) {
	q.mu.Lock()
	defer q.mu.Unlock()
	b := q.backlogOf(to)
	b.dropAlert(m.key)
	b.mails = append(b.mails, m)
	b.mails = b.mails[max(0, len(b.mails)-maxQueuedMails):]
	b.postpone(f)
}

// supersede records that a recipient received a new mail. An older mail about the same alert is
// dropped, and the others are retried at once.
func (q *mailQueue) supersede(to *mail.Address, m *message) {
	q.mu.Lock()
	defer q.mu.Unlock()
	b := q.backlogOf(to)
	b.dropAlert(m.key)
	b.pause = 0
	b.retryAt = time.Time{}
}

// due returns the oldest queued mail of a recipient if it is time to retry it, or nil.
func (q *mailQueue) due(to *mail.Address) *message {
	q.mu.Lock()
	defer q.mu.Unlock()
	if b := q.backlogOf(to); len(b.mails) > 0 && !time.Now().Before(b.retryAt) {
		return b.mails[0]
	}
	return nil
}

// finishRetry records the result of a retry.
func (q *mailQueue) finishRetry(to *mail.Address, m *message, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	b := q.backlogOf(to)
	if err != nil {
		b.postpone(failure(err))
		return
	}
	b.mails = slices.DeleteFunc(b.mails, func(queued *message) bool { return queued == m })
	b.pause = 0
}

// failures returns the last error of each recipient that has queued mails.
func (q *mailQueue) failures() (out []string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, b := range q.backlogs {
		if len(b.mails) > 0 {
			out = append(out, b.failure)
		}
	}
	return out
}

// retryQueued sends the queued mails until ctx ends. It calls failed after each failed attempt.
func (s *mailer) retryQueued(ctx context.Context, isOutdated func(*message) bool, failed func(error)) {
	for retry.Sleep(ctx, every) {
		for _, to := range s.to {
			m := s.queue.due(to)
			if m == nil {
				continue
			}
			var err error
			if !isOutdated(m) {
				_, err = s.transact(ctx, m, []*mail.Address{to})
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
	if m.lone || m.brief || alert.KindOf(m.stage().Kind).SkipResolved { // The Raft log records no later mail for these.
		return false
	}
	current := c.Node.State().Alerts.Alert(m.alert.ID)
	return current != nil && current.Delivery(receiver).LastDelivered > m.alert.Notification
}
