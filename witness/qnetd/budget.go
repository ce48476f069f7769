package qnetd

import (
	"context"
	"time"

	"golang.org/x/time/rate"
)

// What one host of a cluster may put into the log through this witness. A change of membership is a handful of messages.
const (
	messageRate  = 20 // a second
	messageBurst = 2000
	messageWait  = 500 * time.Millisecond // less than the shortest heartbeat
)

// sender has a budget. All addresses that are not declared are one host, so there is a bounded number of them, and
// nobody uses up the budget of a declared node by naming its cluster.
type sender struct{ cluster, host string }

// pace holds a message back until its sender may add to the log, or says why the connection shall end.
func (c *session) pace(cluster string) *ending {
	host, _ := c.s.Node.State().HostByAddress(c.remote.String())
	budget, _ := c.s.budgets.LoadOrStore(sender{cluster, host}, rate.NewLimiter(messageRate, messageBurst))
	ctx, cancel := context.WithTimeout(context.Background(), messageWait)
	defer cancel()
	if budget.(*rate.Limiter).Wait(ctx) != nil {
		c.s.turnAway(c.addr, "too many messages")
		return dropped("its host sends more than %d messages a second", messageRate)
	}
	c.alive() // the wait was no silence of the client
	return nil
}

func (s *Server) turnAway(remote, why string) {
	if s.Hearing != nil {
		s.Hearing.TurnedAway(remote, "", why)
	}
}
