package notify

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery/webhook"
)

// RPCMethod is the call by which one witness has another send something: see [Courier.HandleRPC].
const RPCMethod = "alert.send"

// order is one delivery. It only names things that are in the log: no secret travels, and nobody can have a witness send
// another text, or to another address.
type order struct {
	Receiver string   `json:"receiver"`
	Target   int      `json:"target,omitempty"`
	Alerts   []uint64 `json:"alerts,omitempty"` // one, or several for a digest; none: all, to an Alertmanager
	Ack      bool     `json:"ack,omitempty"`    // pass on that it is acknowledged
	Test     bool     `json:"test,omitempty"`   // send a test message to all targets instead
}

// receipt answers an order.
type receipt struct {
	Delivered []alert.Delivered `json:"taken,omitempty"`
	Failure   *webhook.Failure  `json:"failure,omitempty"`
}

func (c *Notifier) barrier(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, logTime)
	defer cancel()
	return c.Node.Barrier(ctx) == nil
}

// owed returns the alerts of which a receiver is or was to be told, the oldest first.
func owed(board *alert.State, receiver string) []*alert.Alert {
	return slices.DeleteFunc(textutil.CollectValues(board.All()), func(a *alert.Alert) bool { return a.Delivery(receiver).LastDue == 0 })
}

func (c *Notifier) sender(lone bool) sender {
	return sender{trio: c.WitnessCluster, witness: c.Node.Name(), api: c.APIURL, policy: &c.Node.State().Config.Alerts, lone: lone}
}

// deliver tries one witness after the other, first the one that got through last. A lone alert is on no other's board.
func (l *lane) deliver(ctx context.Context, o order, board *alert.State) ([]alert.Delivered, error) {
	self := l.Node.Name()
	witnesses := []string{self}
	if !l.lone {
		witnesses = append(witnesses, slices.DeleteFunc(slices.Clone(l.Node.View().Alive), func(name string) bool { return name == self })...)
	}
	if i := slices.Index(witnesses, l.via); i > 0 {
		witnesses[0], witnesses[i] = l.via, self
	}
	var own error
	for _, name := range witnesses {
		var taken []alert.Delivered
		var err error
		if name == self {
			taken, err = l.carry(ctx, l.sender(l.lone), l.to, o, l.mine(board))
			own = err
		} else {
			taken, err = l.ask(ctx, name, o)
		}
		if err == nil {
			l.via = name
			return taken, nil
		}
		if f := failure(err); refused(f) || f.Status == http.StatusTooManyRequests || f.Wait > 0 { // the way is not at fault
			return nil, err
		}
	}
	return nil, own
}

// carry sends from here what an order names of a receiver's alerts, and returns what is to be recorded.
func (c *Notifier) carry(ctx context.Context, s sender, to *receiver, o order, all []*alert.Alert) (taken []alert.Delivered, err error) {
	if to.err != nil {
		return nil, fmt.Errorf("witness %s cannot use the receiver's settings: %w", s.witness, to.err)
	}
	limit := attemptTime
	if to.Driver == alert.DriverEmail {
		limit = smtpSessionTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var named, due []*alert.Alert
	for _, a := range all {
		if d := a.Delivery(to.Name); slices.Contains(o.Alerts, a.ID) || len(o.Alerts) == 0 && !late(a, d) {
			if named = append(named, a); d.LastDelivered < d.LastDue {
				due, taken = append(due, a), append(taken, alert.Delivered{Alert: a.ID, Notification: a.Notification, Receiver: to.Name, Via: s.witness})
			}
		}
	}
	target := to.targets[o.Target]
	am, syncs := target.(*alertmanager)
	pager, acks := target.(*pagerDuty)
	switch {
	case len(o.Alerts) == 0 && syncs:
		return taken, am.sync(ctx, s, to.Name, all)
	case o.Ack && acks && len(named) == 1 && named[0].IsAcknowledged():
		return nil, pager.do(ctx, pager.each(s.word(named[0], named[0].Delivery(to.Name)), "acknowledge"))
	case o.Ack || len(o.Alerts) == 0 || len(due) == 0:
		return nil, nil
	case len(due) > 1:
		return taken, target.send(ctx, s.digest(due))
	}
	m := s.word(due[0], due[0].Delivery(to.Name))
	if m.ends() && alert.KindOf(m.stage().Kind).SkipResolved && !acks && to.Driver != alert.DriverWebhook { // news has no end for people
		return taken, nil
	}
	return taken, target.send(ctx, m)
}

// callTime limits an attempt for which another witness or an operator is waiting. Calls between
// witnesses end after 30 s, so a mail server gets as much of that time as possible.
func callTime(spec *alert.Receiver) time.Duration {
	if spec.Driver == alert.DriverEmail {
		return 25 * time.Second
	}
	return attemptTime
}

// ask has another witness carry out an order.
func (c *Notifier) ask(ctx context.Context, name string, o order) ([]alert.Delivered, error) {
	limit := attemptTime
	if spec, err := c.declared(o.Receiver); err == nil {
		limit = callTime(spec)
	}
	ctx, cancel := context.WithTimeout(ctx, limit+2*logTime)
	defer cancel()
	request, _ := json.Marshal(o) // of texts and numbers
	answer, err := c.Node.Call(ctx, name, RPCMethod, request)
	var r receipt
	if err == nil {
		err = json.Unmarshal(answer, &r)
	}
	if err == nil && r.Failure != nil {
		err = r.Failure
	}
	return r.Delivered, err
}

// HandleRPC carries out the order of another witness, from the log as it is now.
func (c *Notifier) HandleRPC(ctx context.Context, _ string, request []byte) ([]byte, error) {
	var o order
	if err := json.Unmarshal(request, &o); err != nil {
		return nil, entry.Errorf(entry.CodeInvalid, "another witness sent a malformed request to deliver a notification")
	}
	if !c.barrier(ctx) && !o.Test {
		return nil, entry.ErrNoQuorum
	}
	var r receipt
	var err error
	switch to := c.opened()[o.Receiver]; {
	case o.Test:
		err = c.test(ctx, o.Receiver)
	case to == nil || o.Target < 0 || o.Target >= len(to.targets):
		return nil, entry.Errorf(entry.CodeNotFound, "the receiver is not configured on witness %s", c.Node.Name())
	default:
		r.Delivered, err = c.carry(ctx, c.sender(false), to, o, owed(&c.Node.State().Alerts, to.Name))
	}
	if err != nil {
		r = receipt{Failure: failure(err)}
	}
	return json.Marshal(r)
}
