package qnetd

import (
	"errors"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/witness/cluster/corosync"
)

const (
	messageRate = 1000 // messageRate is the limit of messages per second on one connection.
	// entryRate is the limit of messages per second that one host of a cluster may add to the Raft
	// log. A membership change needs only a few.
	entryRate = 20
	// maxRateLimitDelay is the longest delay for a message. It is less than the shortest heartbeat
	// interval.
	maxRateLimitDelay = 500 * time.Millisecond
)

// screenMessage rejects HTTP requests and applies the connection's rate limit. It is called for
// every message, including one whose header was rejected with err. It returns why the connection
// must end, or nil.
func (c *session) screenMessage(err error) *connEnd {
	// Any web page can make a browser send a POST request to this port. "POST" parses as the header
	// of a very long message, and the page controls the bytes that follow.
	if long := (*wire.TooLongError)(nil); errors.As(err, &long) && long.Type == 'P'<<8|'O' {
		return c.denyClient("cross-site request")
	}
	// Delaying the reader slows a fast client down through TCP flow control. Only a client that
	// keeps exceeding the limit is disconnected.
	if !c.server.messageLimiter.Wait(c.addr, maxRateLimitDelay) {
		return c.denyClient("too many requests")
	}
	return nil
}

// limitLogWrites delays a message until its host may add to the Raft log. It returns why the
// connection must end, or nil. All unconfigured addresses count as one host, so that an unknown
// client cannot use up the rate limit of a configured node by naming its cluster.
func (c *session) limitLogWrites(cluster string) *connEnd {
	host, _ := c.server.Node.State().HostByAddress(c.remote.String())
	if !c.server.logLimiter.Wait(cluster+" "+host, maxRateLimitDelay) {
		// The rejection is recorded so that the host is not powered off for being disconnected.
		c.server.recordRejection(c.addr, "too many messages")
		return c.denyClient("too many requests")
	}
	c.extendReadDeadline() // The delay must not count as client inactivity.
	return nil
}

// recordRejection reports a client that this witness could not serve. A host must not be fenced
// automatically for a disconnect that the witnesses caused (safety rule 10).
func (s *Server) recordRejection(remote, why string) {
	if s.Overload != nil {
		s.Overload.RecordRejection(remote, "", why)
	}
}

// denyClient reports a refusal to OnDenied, and returns the matching connection end.
func (c *session) denyClient(reason string) *connEnd {
	if c.server.OnDenied != nil {
		c.server.OnDenied(c.cluster, reason, c.addr)
	}
	return droppedEnd("%s", reason)
}

// reportHeartbeat passes a heartbeat to OnHeartbeat as a sign of life of the node's host. It
// announces the next heartbeat within the heartbeat interval plus one second.
func (c *session) reportHeartbeat() {
	if c.server.OnHeartbeat == nil || !c.established.Load() {
		return
	}
	cl := c.server.Node.State().Cluster(c.cluster)
	if cl == nil {
		return
	}
	if name := corosync.NodeHost(cl.Spec, c.node); name != "" {
		c.server.OnHeartbeat(name, time.Duration(c.heartbeatMS.Load())*time.Millisecond+time.Second)
	}
}
