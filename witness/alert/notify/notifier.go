package notify

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
)

// Notifier sends all notifications of one witness. The exported fields must be set before Run is
// called.
type Notifier struct {
	Node                          witness.Node
	ReplicatedOutbox, LocalOutbox alert.Outbox
	WitnessCluster                string // WitnessCluster is the name of the witness cluster.
	APIURL                        string // APIURL is the URL of this witness, for links.
	Dial                          Dial
	// DecryptSettings returns the settings of a receiver with their secrets decrypted.
	DecryptSettings func(place string, settings map[string]string) (map[string]string, error)
	Metrics         Metrics
	Log             *slog.Logger

	mu        sync.Mutex
	receivers map[string]*receiver // receivers is indexed by name. The map is replaced, never modified.
}

// Metrics counts the delivered and the failed notifications by receiver.
type Metrics struct{ sent, failed *prometheus.CounterVec }

// NewMetrics creates the metrics for a [Notifier], and registers them with reg.
func NewMetrics(reg prometheus.Registerer) Metrics {
	counter := func(name, help string) *prometheus.CounterVec {
		c := prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: "quorate", Name: name, Help: help},
			[]string{"receiver"})
		reg.MustRegister(c)
		return c
	}
	return Metrics{
		counter("notifications_total",
			"Number of alert notifications that the receiver accepted. "+
				"Each notification is counted on only one witness."),
		counter("notifications_failed_total",
			"Number of failed attempts to deliver an alert notification. Excludes notifications that another witness "+
				"delivered instead."),
	}
}

// receiver is a configured receiver that has been opened on this witness.
type receiver struct {
	alert.Receiver // The secrets in the settings are decrypted, unless decryption failed.
	targets        []target
	err            error // err says why this witness cannot use the targets. Another witness may be able to.
	workers        []*deliveryWorker
	stop           context.CancelFunc
}

// reopenDelay is the time after which a receiver with an error is opened again, because a missing
// data key or file may have arrived.
const reopenDelay = 5 * time.Second

// Run runs the delivery workers for the configured receivers, and follows changes to the
// configuration, until ctx is canceled. Pending notifications for a receiver that is removed are
// dropped.
func (c *Notifier) Run(ctx context.Context) error {
	var jobs panics.Jobs
	defer jobs.Wait()
	var config *witness.Config
	var retryAt <-chan time.Time
	return panics.Restart(ctx, func() error {
		for {
			changed := c.Node.Changed()
			if current := c.Node.State().Config; current != config {
				retryAt = nil
				if !c.applyReceivers(ctx, &jobs, current.Receivers) {
					retryAt = time.After(reopenDelay)
				}
				config = current
			}
			select {
			case <-ctx.Done():
				return nil
			case <-changed:
			case <-retryAt:
				config = nil
			}
		}
	})
}

// openReceiver decrypts and parses the settings of a receiver, and creates its targets. It makes no
// connection. Any error is stored in the result.
func (c *Notifier) openReceiver(spec alert.Receiver) *receiver {
	r := &receiver{Receiver: spec}
	settings, decryptErr := c.DecryptSettings(spec.SecretScope(), spec.Settings)
	if decryptErr == nil {
		r.Settings = settings
	}
	r.targets, r.err = openTargets(r.Driver, r.Settings, c.Dial)
	r.err = cmp.Or(decryptErr, r.err)
	return r
}

// applyReceivers starts the workers of new and changed receivers, and stops those of changed and
// removed ones. It reports whether this witness can use all receivers.
func (c *Notifier) applyReceivers(ctx context.Context, jobs *panics.Jobs, configured []alert.Receiver) (usable bool) {
	before, next := c.currentReceivers(), map[string]*receiver{}
	usable = true
	for _, spec := range configured {
		r := c.openReceiver(spec)
		if old := before[r.Name]; old != nil && old.isEquivalent(r) {
			r = old
		}
		next[r.Name] = r
		usable = usable && r.err == nil
	}
	for name, old := range before {
		if next[name] != old {
			old.stop()
		}
		if next[name] == nil {
			c.Metrics.sent.DeleteLabelValues(name)
			c.Metrics.failed.DeleteLabelValues(name)
		}
	}
	for name, r := range next {
		if r != before[name] {
			c.startWorkers(ctx, jobs, r)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.receivers = next
	return usable
}

// isEquivalent reports whether two opened receivers have the same driver and settings, and are
// either both usable or both unusable. The workers of one can then stand in for those of the other.
func (r *receiver) isEquivalent(other *receiver) bool {
	sameSettings := r.Driver == other.Driver && maps.Equal(r.Settings, other.Settings)
	return sameSettings && (r.err == nil) == (other.err == nil)
}

// startWorkers starts two delivery workers for each target of a receiver: one for the replicated
// alerts, and one for the local no-quorum alert. An email target also gets a job that retries its
// queued mails. r.stop stops them all.
func (c *Notifier) startWorkers(ctx context.Context, jobs *panics.Jobs, r *receiver) {
	name := r.Name
	ctx, r.stop = context.WithCancel(ctx)
	for i, target := range r.targets {
		if mail, ok := target.(*mailer); ok {
			failures := c.Metrics.failed.WithLabelValues(name)
			jobs.Loop(ctx, func() {
				isOutdated := func(m *message) bool { return c.isOutdated(name, m) }
				mail.retryQueued(ctx, isOutdated, func(err error) {
					failures.Inc()
					c.Log.Warn("cannot deliver alerts to an email recipient", "receiver", name, "err", err)
				})
			})
		}
		for _, isLocal := range []bool{false, true} {
			outbox := c.ReplicatedOutbox
			if isLocal {
				outbox = c.LocalOutbox
			}
			worker := &deliveryWorker{
				Notifier:    c,
				receiver:    r,
				targetIndex: i,
				isLocal:     isLocal,
				outbox:      outbox,
				notes:       map[uint64]alertNote{},
				sent:        c.Metrics.sent.WithLabelValues(name),
				failed:      c.Metrics.failed.WithLabelValues(name),
			}
			r.workers = append(r.workers, worker)
			jobs.Loop(ctx, func() { worker.run(ctx) })
		}
	}
}

// currentReceivers returns the opened receivers by name. The caller must not modify the map.
func (c *Notifier) currentReceivers() map[string]*receiver {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.receivers
}

// Conditions returns an alert condition for each receiver to which this witness is failing to
// deliver notifications.
func (c *Notifier) Conditions(witness.View) (out []alert.Condition) {
	all := c.currentReceivers()
	for _, name := range textutil.SortedKeys(all) {
		var failures []string
		for _, worker := range all[name].workers {
			if text := worker.failureText.Load(); text != nil && !slices.Contains(failures, *text) {
				failures = append(failures, *text)
			}
		}
		for _, target := range all[name].targets {
			if mail, ok := target.(*mailer); ok {
				failures = append(failures, mail.queue.lastFailures()...)
			}
		}
		if len(failures) > 0 {
			found := alert.NewCondition(alert.ReceiverFailing, name, "cannot deliver alerts to receiver %s. Error: %s",
				name, strings.Join(failures, "; "))
			found.NextSteps = []api.Remedy{
				{
					Text:    "fix the receiver or its settings, and test delivery from each witness:",
					Command: "witnessctl alert test " + name,
				},
			}
			out = append(out, found)
		}
	}
	return out
}
