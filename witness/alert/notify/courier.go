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

// Notifier is all that one witness sends. The fields are set before Run.
type Notifier struct {
	Node                          witness.Node
	ReplicatedOutbox, LocalOutbox alert.Outbox
	WitnessCluster                string // the name of the witnesses together
	APIURL                        string // URL of this one, for links
	Dial                          Dial
	// DecryptSettings returns settings with their secrets in clear.
	DecryptSettings func(place string, settings map[string]string) (map[string]string, error)
	Metrics         Metrics
	Log             *slog.Logger

	mu        sync.Mutex
	receivers map[string]*receiver // replaced, never changed
}

// Metrics count by receiver.
type Metrics struct{ sent, failed *prometheus.CounterVec }

// NewMetrics registers those of a courier.
func NewMetrics(reg prometheus.Registerer) Metrics {
	counter := func(name, help string) *prometheus.CounterVec {
		c := prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: "quorate", Name: name, Help: help}, []string{"receiver"})
		reg.MustRegister(c)
		return c
	}
	return Metrics{
		counter("notifications_total", "Number of notifications that the receiver accepted, counted by the witness responsible for the delivery."),
		counter("notifications_failed_total", "Number of failed delivery attempts. An attempt counts as failed only if none of the "+
			"witnesses that tried could deliver the notification."),
	}
}

// receiver is one that is open on this witness.
type receiver struct {
	alert.Receiver // with its secrets in clear, unless there is err
	targets        []target
	err            error // why this witness cannot use them; another may
	lanes          []*lane
	stop           context.CancelFunc
}

// reopen is the time after which a receiver with an error is opened again: a data key or a file may have come.
const reopen = 5 * time.Second

// Run keeps lanes for the receivers that are declared, until ctx ends. What was owed to one that is removed is dropped.
func (c *Notifier) Run(ctx context.Context) error {
	var lanes panics.Jobs
	defer lanes.Wait()
	var config *witness.Config
	var again <-chan time.Time
	return panics.Restart(ctx, func() error {
		for {
			changed := c.Node.Changed()
			if now := c.Node.State().Config; now != config {
				again = nil
				if !c.follow(ctx, &lanes, now.Receivers) {
					again = time.After(reopen)
				}
				config = now
			}
			select {
			case <-ctx.Done():
				return nil
			case <-changed:
			case <-again:
				config = nil
			}
		}
	})
}

func (c *Notifier) open(spec alert.Receiver) *receiver {
	r := &receiver{Receiver: spec}
	settings, sealed := c.DecryptSettings(spec.SecretScope(), spec.Settings)
	if sealed == nil {
		r.Settings = settings
	}
	r.targets, r.err = open(r.Driver, r.Settings, c.Dial)
	r.err = cmp.Or(sealed, r.err)
	return r
}

// follow starts and stops lanes, and says whether all receivers can be used.
func (c *Notifier) follow(ctx context.Context, lanes *panics.Jobs, declared []alert.Receiver) (usable bool) {
	before, next := c.opened(), map[string]*receiver{}
	usable = true
	for _, spec := range declared {
		r := c.open(spec)
		if old := before[r.Name]; old != nil && old.Driver == r.Driver && maps.Equal(old.Settings, r.Settings) && (old.err == nil) == (r.err == nil) {
			r = old
		}
		next[r.Name], usable = r, usable && r.err == nil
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
		if r == before[name] {
			continue
		}
		var rctx context.Context
		rctx, r.stop = context.WithCancel(ctx)
		for i, target := range r.targets {
			if mail, ok := target.(*mailer); ok {
				failures := c.Metrics.failed.WithLabelValues(name)
				lanes.Loop(rctx, func() {
					isOutdated := func(m *message) bool { return c.isOutdated(name, m) }
					mail.retryQueued(rctx, isOutdated, func(err error) {
						failures.Inc()
						c.Log.Warn("cannot deliver alerts to an email recipient", "receiver", name, "err", err)
					})
				})
			}
			for _, lone := range []bool{false, true} {
				l := &lane{
					Notifier: c, to: r, target: i, lone: lone, box: textutil.Either(lone, c.LocalOutbox, c.ReplicatedOutbox), notes: map[uint64]note{},
					sent: c.Metrics.sent.WithLabelValues(name), failed: c.Metrics.failed.WithLabelValues(name),
				}
				r.lanes = append(r.lanes, l)
				lanes.Loop(rctx, func() { l.run(rctx) })
			}
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.receivers = next
	return usable
}

func (c *Notifier) opened() map[string]*receiver {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.receivers
}

// Conditions returns one for each receiver that has not taken what this witness has for it.
func (c *Notifier) Conditions(witness.View) (out []alert.Condition) {
	all := c.opened()
	for _, name := range textutil.SortedKeys(all) {
		var faults []string
		for _, l := range all[name].lanes {
			if fault := l.fault.Load(); fault != nil && !slices.Contains(faults, *fault) {
				faults = append(faults, *fault)
			}
		}
		for _, target := range all[name].targets {
			if mail, ok := target.(*mailer); ok {
				faults = append(faults, mail.queue.failures()...)
			}
		}
		if len(faults) > 0 {
			found := alert.NewCondition(alert.ReceiverFailing, name, "cannot deliver alerts to receiver %s: %s", name, strings.Join(faults, "; "))
			found.NextSteps = []api.Remedy{{Text: "fix the receiver or its settings, and test delivery from each witness:", Command: "witnessctl alert test " + name}}
			out = append(out, found)
		}
	}
	return out
}
