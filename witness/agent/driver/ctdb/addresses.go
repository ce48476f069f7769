package ctdb

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/agent/driver/ctdb/permit"
	"github.com/quorate/quorate/witness/agent/selffence"
	"github.com/quorate/quorate/witness/agent/vip"
	vipcore "github.com/quorate/quorate/witness/agent/vip/core"
	"github.com/quorate/quorate/witness/epoch"
)

// renewInterval is the time between two requests for permits while nothing changes.
const renewInterval = permit.Duration / 10

// addressKeeper keeps the public addresses that CTDB has assigned to this node for as long as the
// node has permits for them. On the lease holder, it also issues the permits.
//
// The permits travel as CTDB messages. They therefore stop whenever CTDB could give the addresses to
// another node without asking: after a partition, or if ctdbd hangs or dies.
type addressKeeper struct {
	*gateway
	writableUntil func() time.Duration
	log           *slog.Logger

	client      *client
	nodeNumber  uint32
	nodeID      string // The value of [permit.Request.Node].
	addresses   map[netip.Addr]*keptAddress
	requestedAt time.Duration
}

// permitRequest adds the sender to a request, because ctdbd does not pass it on with a message.
type permitRequest struct {
	permit.Request
	Member  string `json:"member"`
	ReplyTo uint32 `json:"reply_to"`
	// LostPeers has the private addresses of the nodes to which the sender has no connection.
	LostPeers []string `json:"lost_peers,omitempty"`
}

type keptAddress struct {
	publicAddress
	permit     permit.Permit
	kernel     *vip.Assigned
	wasPresent bool
}

// Run implements [driver.Runner]. When it returns, the public addresses expire in the kernel.
func (g *gateway) Run(ctx context.Context, writableUntil func() time.Duration, log *slog.Logger) {
	// The heartbeat has its own goroutine, so that a slow ctdbd does not cost the cluster lock.
	go pollUntil(ctx, pollInterval, func() bool {
		beat := heartbeat{At: selffence.Now(), LockUntil: writableUntil(), RepliedAt: g.readActivity().repliedAt}
		beat.Socket = g.Socket
		err := g.dir.writeFile(fileHeartbeat, beat)
		g.updateActivity(func(a *activity) { a.heartbeatFailed = err != nil })
		return false
	})
	k := &addressKeeper{gateway: g, writableUntil: writableUntil, log: log, addresses: map[netip.Addr]*keptAddress{}}
	pollUntil(ctx, pollInterval, func() bool {
		if err := k.serveConnection(ctx); err != nil {
			problem := "this node cannot keep serving CTDB public addresses. Read CTDB's log. Cause: " + err.Error()
			g.updateActivity(func(a *activity) { a.addressProblems = []string{problem} })
		}
		return false
	})
}

// serveConnection connects to ctdbd, and works until ctx is done or an error occurs.
func (k *addressKeeper) serveConnection(ctx context.Context) error {
	boot, _, err := epoch.BootClock()
	if err != nil {
		return err
	}
	if k.client, err = dialDaemon(k.Socket); err != nil {
		return err
	}
	defer k.client.Close()
	if k.nodeNumber, _, err = k.client.callControl(controlNodeNumber, 0); err != nil {
		return err
	}
	k.nodeID = fmt.Sprintf("%s/%d/%s", k.lease, k.nodeNumber, boot)
	for _, topic := range []uint64{topicLeader, topicPermitRequest, topicPermitReply} {
		if _, _, err := k.client.callControl(controlSubscribe, topic); err != nil {
			return err
		}
	}
	for ctx.Err() == nil {
		if err := k.reconcileAddresses(); err != nil {
			return err
		}
		if err := k.handleMessagesUntil(time.Now().Add(pollInterval)); err != nil {
			return err
		}
	}
	return nil
}

func (k *addressKeeper) handleMessagesUntil(deadline time.Time) error {
	for {
		m, err := k.client.receiveMessage(deadline)
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded):
			return nil
		case err != nil:
		case m.topic == topicPermitRequest:
			err = k.answerRequest(m)
		case m.topic == topicPermitReply:
			k.applyReply(m)
		case m.topic == topicLeader && slices.Equal(m.data, appendWords(nil, k.nodeNumber)):
			k.updateActivity(func(a *activity) { a.ledAt = selffence.Now() })
		}
		if err != nil {
			return err
		}
	}
}

// answerRequest issues permits if this member holds the lease.
func (k *addressKeeper) answerRequest(m message) error {
	var request permitRequest
	if json.Unmarshal(m.data, &request) != nil || !strings.HasPrefix(request.Node, k.lease+"/") {
		return nil
	}
	var reply *permit.Reply
	k.updateActivity(func(a *activity) {
		if now := selffence.Now(); a.issuer != nil && now < k.writableUntil() {
			reply = new(a.issuer.Handle(now, request.Request))
			a.recordRequest(request, now)
		}
	})
	if reply == nil {
		return nil
	}
	return k.sendJSON(request.ReplyTo, topicPermitReply, reply)
}

func (k *addressKeeper) applyReply(m message) {
	var reply permit.Reply
	if json.Unmarshal(m.data, &reply) != nil || reply.Node != k.nodeID || reply.Sent > selffence.Now() {
		return
	}
	k.updateActivity(func(a *activity) { a.repliedAt = selffence.Now() })
	for ip, a := range k.addresses {
		isPresent, err := vip.IsPresent(ip)
		a.permit.Extend(reply, isPresent && err == nil)
	}
}

func (k *addressKeeper) sendJSON(to uint32, topic uint64, value any) error {
	data, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return k.client.sendMessage(to, message{topic, data})
}

// findWanted returns those of the assigned addresses that are between the events takeip and
// releaseip, and adds them to k.addresses.
func (k *addressKeeper) findWanted(assigned []netip.Addr) (wanted []netip.Addr, _ error) {
	for _, ip := range assigned {
		var public publicAddress
		if err := k.dir.readFile(fileAddress+ip.String(), &public); err != nil {
			return nil, err
		}
		if !public.Prefix.IsValid() {
			continue
		}
		wanted = append(wanted, ip)
		if k.addresses[ip] == nil {
			// The address may have expired while no agent was running, and left sessions behind.
			k.addresses[ip] = &keptAddress{permit: permit.Permit{Address: ip, Since: selffence.Now()}, wasPresent: true}
		}
		if a := k.addresses[ip]; a.publicAddress != public {
			a.publicAddress = public
			a.kernel = vip.NewAssigned(public.Prefix, public.Interface, k.log)
		}
	}
	return wanted, nil
}

// reconcileAddresses brings the kernel's addresses in line with CTDB's assignment and with the
// permits, and requests new permits when that is due.
func (k *addressKeeper) reconcileAddresses() error {
	all, assigned, err := k.client.listAddresses(k.nodeNumber)
	if err != nil {
		return err
	}
	request := permit.Request{Node: k.nodeID}
	if request.Wanted, err = k.findWanted(assigned); err != nil {
		return err
	}
	var problems []string
	for ip, a := range k.addresses {
		if err := k.checkPresence(a); err != nil {
			return err
		}
		// During the event releaseip, CTDB resets the connections and then removes the address.
		claim := vipcore.Claim{Undecided: slices.Contains(assigned, ip)}
		switch {
		case slices.Contains(request.Wanted, ip):
			// Until its first permit, a restarted agent leaves the address as it has found it.
			claim = vipcore.Claim{Until: a.permit.Until, Undecided: a.permit.Until == 0}
			if a.wasPresent {
				request.Present = append(request.Present, ip)
			}
		case !a.wasPresent:
			delete(k.addresses, ip)
			request.Released = append(request.Released, ip)
		}
		if problem := a.kernel.Reconcile(claim); problem.Message != "" {
			text := fmt.Sprintf("%s: %s. %s", ip, problem.Message, problem.Cause)
			problems = append(problems, strings.TrimSpace(text))
		}
	}
	slices.Sort(problems)
	k.updateActivity(func(a *activity) {
		a.publicAddresses = all
		a.addressProblems = problems
	})
	request.Sent = selffence.Now()
	hasNews := len(request.Released) > 0 || len(request.Present) < len(request.Wanted)
	if !hasNews && request.Sent < k.requestedAt+renewInterval {
		return nil
	}
	k.requestedAt = request.Sent
	a := k.readActivity()
	return k.sendJSON(connectedNodes, topicPermitRequest, permitRequest{request, a.member, k.nodeNumber, a.lostPeers})
}

// checkPresence updates a.wasPresent, and ends the SMB sessions of an address that has disappeared.
func (k *addressKeeper) checkPresence(a *keptAddress) error {
	ip := a.Prefix.Addr()
	isPresent, err := vip.IsPresent(ip)
	if err == nil && a.wasPresent && !isPresent {
		err = k.client.closeSessions(ip)
	}
	if err == nil {
		a.wasPresent = isPresent
	}
	return err
}
