package qnetd

import (
	"errors"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/witness/cluster/corosync"
)

const (
	messageRate = 1000                   // a second, on one connection
	entryRate   = 20                     // of them for the log, from one host of a cluster; a change of membership is a handful
	messageWait = 500 * time.Millisecond // for which one is held back: less than the shortest heartbeat
)

// admit looks at whatever was read, be it refused for its header, and returns why the connection shall end, or nil.
func (c *session) admit(err error) *ending {
	// Any page can make a browser POST here. That reads as a very long message, and what follows it as the page likes.
	if long := (*wire.TooLongError)(nil); errors.As(err, &long) && long.Type == 'P'<<8|'O' {
		return c.deny("cross-site request")
	}
	// Holding the reader back slows a hasty client through TCP; only one that goes on is
	// cut off.
	if !c.s.pace.Wait(c.addr, messageWait) {
		return c.deny("too many requests")
	}
	return nil
}

// pace holds a message back until its sender may add to the log, or says why the connection shall end. All addresses that
// are not declared are one host: nobody uses up the budget of a declared node by naming its cluster.
func (c *session) pace(cluster string) *ending {
	host, _ := c.s.Node.State().HostByAddress(c.remote.String())
	if !c.s.entries.Wait(cluster+" "+host, messageWait) {
		// On record, so that its silence from now on is not taken for a reason to power it
		// off.
		c.s.turnAway(c.addr, "too many messages")
		return c.deny("too many requests")
	}
	c.alive() // the wait was no silence of the client
	return nil
}

// turnAway reports a client that this witness could not serve (safety rule 10).
func (s *Server) turnAway(remote, why string) {
	if s.Overload != nil {
		s.Overload.RecordRejection(remote, "", why)
	}
}

// deny counts a refusal.
func (c *session) deny(reason string) *ending {
	if c.s.OnDenied != nil {
		c.s.OnDenied(c.cluster, reason, c.addr)
	}
	return dropped("%s", reason)
}

// noteHeartbeat reports a heartbeat as a sign of life of the node's host.
func (c *session) noteHeartbeat() {
	if c.s.OnHeartbeat == nil || !c.known.Load() {
		return
	}
	cl := c.s.Node.State().Cluster(c.cluster)
	if cl == nil {
		return
	}
	if name := corosync.NodeHost(cl.Spec, c.node); name != "" {
		c.s.OnHeartbeat(name, time.Duration(c.hb.Load())*time.Millisecond+time.Second)
	}
}
