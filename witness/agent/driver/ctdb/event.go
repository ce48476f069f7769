package ctdb

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/quorate/quorate/witness/agent/driver/ctdb/permit"
	"github.com/quorate/quorate/witness/agent/selffence"
	"github.com/quorate/quorate/witness/agent/vip"
)

const (
	// takeTimeout is how long the event takeip waits for the permit of another node to expire.
	takeTimeout = 2 * permit.Duration
	// maxSilence is how long the agent or the issuer of permits may be silent and still count as
	// running.
	maxSilence = 4 * time.Second
)

// HandleEvent handles the arguments of a CTDB event script, and ignores events that do not concern
// the agent. CTDB marks the node as unhealthy if monitor fails, and bans it if takeip keeps failing.
func (d RunDir) HandleEvent(ctx context.Context, event string, args []string) error {
	if event == "monitor" {
		if err := d.checkAgentRunning(); err != nil {
			return errors.Join(err, d.closeOrphanedSessions())
		}
		return nil
	}
	if event != "takeip" && event != "releaseip" {
		return nil
	}
	if len(args) != 3 {
		return fmt.Errorf("the event %s requires an interface, an address and a prefix length", event)
	}
	prefix, err := netip.ParsePrefix(args[1] + "/" + args[2])
	if err != nil {
		return fmt.Errorf("the event %s has an invalid address: %w", event, err)
	}
	name := fileAddress + prefix.Addr().String()
	if event == "releaseip" {
		return d.removeFile(name)
	}
	if err := d.writeFile(name, publicAddress{Prefix: prefix, Interface: args[0]}); err != nil {
		return err
	}
	return d.awaitAddress(ctx, prefix.Addr())
}

// awaitAddress waits until the agent has added an address, because later event scripts need it.
//
// It succeeds without the address while the lease holder is silent. A failure would make CTDB ban
// the healthy nodes, which are about to take over. The agent then adds the address later.
func (d RunDir) awaitAddress(ctx context.Context, ip netip.Addr) error {
	ctx, cancel := context.WithTimeout(ctx, takeTimeout)
	defer cancel()
	isOver := func() bool {
		isPresent, _ := vip.IsPresent(ip)
		return isPresent || selffence.Now() > d.readHeartbeat().RepliedAt+maxSilence
	}
	if !pollUntil(ctx, pollInterval/4, isOver) {
		return fmt.Errorf("this node cannot serve the public address %s. Either another node still has the address, "+
			"or the agent cannot add it. Run `witnessctl cluster show` and read the warnings", ip)
	}
	return d.checkAgentRunning()
}

// closeOrphanedSessions ends the SMB sessions of expired addresses in place of a failed agent. Their
// locks would keep the clients from opening the same files on another node.
func (d RunDir) closeOrphanedSessions() error {
	socket := d.readHeartbeat().Socket
	if socket == "" {
		return nil // No agent has run since the boot.
	}
	c, err := dialDaemon(socket)
	if err != nil {
		return err
	}
	defer c.Close()
	all, _, err := c.listAddresses(localNode)
	for _, ip := range all {
		if isPresent, listErr := vip.IsPresent(ip); listErr == nil && !isPresent {
			err = errors.Join(err, c.closeSessions(ip))
		}
	}
	// The reply shows that ctdbd has processed the messages before the connection is closed.
	_, _, replyErr := c.callControl(controlPID, 0)
	return errors.Join(err, replyErr)
}

func (d RunDir) checkAgentRunning() error {
	if at := d.readHeartbeat().At; at == 0 || selffence.Now() > at+maxSilence {
		return errors.New("the agent's daemon is stopped or hung, so this node cannot serve public addresses. " +
			"Restart the agent, and check that agent.yaml has a lease with a `ctdb` section")
	}
	return nil
}
