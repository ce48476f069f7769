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

// RPCMethod names the call with which one witness asks another to deliver a notification; see
// [Notifier.HandleRPC].
const RPCMethod = "alert.send"

// deliveryRequest describes one delivery. It only names objects that are in the Raft log. No secret
// is therefore transmitted, and a caller cannot make a witness send another text or use another
// address.
type deliveryRequest struct {
	Receiver string `json:"receiver"`
	// Target is the index of the receiver's target.
	Target int `json:"target,omitempty"`
	// Alerts holds one alert ID, or several for a digest. If it is empty, all alerts are sent to an
	// Alertmanager.
	Alerts []uint64 `json:"alerts,omitempty"`
	// Ack requests that the acknowledgment of the alert is forwarded.
	Ack  bool `json:"ack,omitempty"`
	Test bool `json:"test,omitempty"` // Test requests a test message to all targets instead.
}

// deliveryResponse is the response to a deliveryRequest.
type deliveryResponse struct {
	Delivered []alert.Delivered `json:"taken,omitempty"`
	Failure   *webhook.Failure  `json:"failure,omitempty"`
}

// confirmQuorum waits until the local state includes all committed Raft entries, and reports
// whether that succeeded within raftTimeout.
func (c *Notifier) confirmQuorum(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, raftTimeout)
	defer cancel()
	return c.Node.Barrier(ctx) == nil
}

// alertsForReceiver returns the alerts for which a notification is or was due to a receiver, oldest
// first.
func alertsForReceiver(alerts *alert.State, receiver string) []*alert.Alert {
	wasNeverDue := func(a *alert.Alert) bool { return a.Delivery(receiver).LastDue == 0 }
	return slices.DeleteFunc(textutil.CollectValues(alerts.All()), wasNeverDue)
}

// newSender returns the sender for messages from this witness. isLocal is true for the no-quorum
// alert, which is not in the Raft log.
func (c *Notifier) newSender(isLocal bool) sender {
	return sender{
		witnessCluster: c.WitnessCluster,
		witness:        c.Node.Name(),
		apiURL:         c.APIURL,
		policy:         &c.Node.State().Config.Alerts,
		isLocal:        isLocal,
	}
}

// deliverViaAnyWitness tries to deliver a request through each live witness in turn, starting with
// the one that succeeded last. It returns the deliveries to record, or the error of this witness if
// all fail. Only this witness can send a local alert, because no other has it.
func (l *deliveryWorker) deliverViaAnyWitness(
	ctx context.Context, request deliveryRequest, alerts *alert.State,
) ([]alert.Delivered, error) {
	self := l.Node.Name()
	witnesses := []string{self}
	if !l.isLocal {
		others := slices.DeleteFunc(slices.Clone(l.Node.View().Alive), func(name string) bool { return name == self })
		witnesses = append(witnesses, others...)
	}
	if i := slices.Index(witnesses, l.preferredWitness); i > 0 {
		witnesses[0], witnesses[i] = l.preferredWitness, self
	}
	var localErr error
	for _, name := range witnesses {
		var delivered []alert.Delivered
		var err error
		if name == self {
			delivered, err = l.executeRequest(ctx, l.newSender(l.isLocal), l.receiver, request,
				l.relevantAlerts(alerts))
			localErr = err
		} else {
			delivered, err = l.delegateRequest(ctx, name, request)
		}
		if err == nil {
			l.preferredWitness = name
			return delivered, nil
		}
		// If the receiver rejects the message or asks for a pause, another route would not help.
		f := asFailure(err)
		if isMessageRejected(f) || f.Status == http.StatusTooManyRequests || f.Wait > 0 {
			return nil, err
		}
	}
	return nil, localErr
}

// executeRequest sends the alerts that a request names from this witness, and returns the
// deliveries to record if the error is nil. all holds the receiver's alerts. Except for the
// periodic update of an Alertmanager and for acknowledgments, it sends only notifications that are
// still pending, which means that LastDelivered is lower than LastDue. Several pending alerts are
// combined into one digest.
func (c *Notifier) executeRequest(
	ctx context.Context, s sender, recv *receiver, request deliveryRequest, all []*alert.Alert,
) (delivered []alert.Delivered, err error) {
	if recv.err != nil {
		return nil, fmt.Errorf("witness %s cannot use the receiver's settings. "+
			"Correct the settings, and run `witnessctl apply`. Cause: %w", s.witness, recv.err)
	}
	limit := attemptTimeout
	if recv.Driver == alert.DriverEmail {
		limit = smtpSessionTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var selected, due []*alert.Alert
	for _, a := range all {
		d := a.Delivery(recv.Name)
		// A request without alert IDs updates an Alertmanager with all alerts. It leaves out those
		// that were resolved before any delivery, which are requested by ID.
		isPartOfSync := len(request.Alerts) == 0 && !isResolvedUndelivered(a, d)
		if !isPartOfSync && !slices.Contains(request.Alerts, a.ID) {
			continue
		}
		selected = append(selected, a)
		if d.LastDelivered < d.LastDue {
			due = append(due, a)
			delivered = append(delivered, alert.Delivered{
				Alert:        a.ID,
				Notification: a.Notification,
				Receiver:     recv.Name,
				Via:          s.witness,
			})
		}
	}
	target := recv.targets[request.Target]
	am, isAlertmanager := target.(*alertmanager)
	pager, isPagerDuty := target.(*pagerDuty)
	isOneAcknowledgedAlert := len(selected) == 1 && selected[0].IsAcknowledged()
	switch {
	case len(request.Alerts) == 0 && isAlertmanager:
		return delivered, am.syncAlerts(ctx, s, recv.Name, all, c.confirmQuorum)
	case request.Ack && isPagerDuty && isOneAcknowledgedAlert:
		m := s.buildMessage(selected[0], selected[0].Delivery(recv.Name))
		return nil, pager.sendRequests(ctx, pager.requestsForAllStages(m, "acknowledge"))
	case request.Ack || len(request.Alerts) == 0 || len(due) == 0:
		return nil, nil
	case len(due) > 1:
		return delivered, target.send(ctx, s.buildDigest(due))
	}
	m := s.buildMessage(due[0], due[0].Delivery(recv.Name))
	// The resolution of an alert about a past event is of no use to an operator. It is recorded as
	// delivered, but sent only to the drivers whose receivers are programs.
	alwaysGetsResolution := isPagerDuty || recv.Driver == alert.DriverWebhook
	if m.isResolution() && alert.KindOf(m.currentStage().Kind).SkipResolved && !alwaysGetsResolution {
		return delivered, nil
	}
	return delivered, target.send(ctx, m)
}

// callTimeout returns the time limit for an attempt for which another witness or an operator is
// waiting. Calls between witnesses end after 30 s, so a mail server gets as much of that time as
// possible.
func callTimeout(spec *alert.Receiver) time.Duration {
	if spec.Driver == alert.DriverEmail {
		return 25 * time.Second
	}
	return attemptTimeout
}

// delegateRequest asks the named witness to execute a delivery request, and returns the deliveries
// to record.
func (c *Notifier) delegateRequest(ctx context.Context, name string, o deliveryRequest) ([]alert.Delivered, error) {
	limit := attemptTimeout
	if spec, err := c.findReceiver(o.Receiver); err == nil {
		limit = callTimeout(spec)
	}
	ctx, cancel := context.WithTimeout(ctx, limit+2*raftTimeout)
	defer cancel()
	encoded, _ := json.Marshal(o) // The request holds only strings and numbers, so encoding cannot fail.
	answer, err := c.Node.Call(ctx, name, RPCMethod, encoded)
	var response deliveryResponse
	if err == nil {
		err = json.Unmarshal(answer, &response)
	}
	if err == nil && response.Failure != nil {
		err = response.Failure
	}
	return response.Delivered, err
}

// HandleRPC serves [RPCMethod]: it executes the delivery request of another witness, using the
// up-to-date replicated state. A failed delivery is part of the response. The error is for a
// malformed request, an unknown receiver, or a lost quorum, which a test message does not need.
func (c *Notifier) HandleRPC(ctx context.Context, _ string, request []byte) ([]byte, error) {
	var o deliveryRequest
	if err := json.Unmarshal(request, &o); err != nil {
		return nil, entry.Errorf(entry.CodeInvalid,
			"witness %s cannot parse the notification that another witness asked it to send. Check that all "+
				"witnesses run the same Quorate version", c.Node.Name())
	}
	if !c.confirmQuorum(ctx) && !o.Test {
		return nil, entry.ErrNoQuorum
	}
	var response deliveryResponse
	var err error
	switch recv := c.currentReceivers()[o.Receiver]; {
	case o.Test:
		err = c.sendTestLocally(ctx, o.Receiver)
	case recv == nil || o.Target < 0 || o.Target >= len(recv.targets):
		return nil, entry.Errorf(entry.CodeNotFound, "the receiver is not configured on witness %s", c.Node.Name())
	default:
		from := c.newSender(false)
		alerts := alertsForReceiver(&c.Node.State().Alerts, recv.Name)
		response.Delivered, err = c.executeRequest(ctx, from, recv, o, alerts)
	}
	if err != nil {
		response = deliveryResponse{Failure: asFailure(err)}
	}
	return json.Marshal(response)
}
