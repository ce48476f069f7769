package sentinel

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness"
)

const (
	maxSubscriptions = 64  // This limits the channels and the patterns of one connection together.
	maxChannelBytes  = 128 // This limits the name of a channel, and a pattern.
	// maxQueuedBatches is how far a subscriber may fall behind before it is disconnected.
	maxQueuedBatches = 32
)

// eventBatch has the events that lead to a state. All subscribers share it.
type eventBatch struct {
	state  *witness.State
	events []event
}

func subscriptionCommand(minArgs int, run func(*session, request)) command {
	return command{minArgs: minArgs, maxArgs: maxArguments, needs: needsAccess, isForSubscribers: true, run: run}
}

func (c *session) runSubscribe(r request) { c.addSubscriptions("subscribe", &c.channels, r.args) }

func (c *session) runPatternSubscribe(r request) {
	c.addSubscriptions("psubscribe", &c.patterns, r.args)
}

func (c *session) runUnsubscribe(r request) {
	c.removeSubscriptions("unsubscribe", &c.channels, r.args)
}

func (c *session) runPatternUnsubscribe(r request) {
	c.removeSubscriptions("punsubscribe", &c.patterns, r.args)
}

func (c *session) countSubscriptions() int { return len(c.channels) + len(c.patterns) }

// acceptsOnlySubscriberCommands reports whether the client could not tell a reply from an event.
func (c *session) acceptsOnlySubscriberCommands() bool {
	return !c.out.isRESP3 && c.countSubscriptions() > 0
}

// addSubscriptions adds names to list, which is c.channels or c.patterns.
func (c *session) addSubscriptions(reply string, list *[]string, names []string) {
	if c.queue == nil {
		c.queue = make(chan eventBatch, maxQueuedBatches)
		c.server.addSubscriber(c)
		c.server.jobs.Go(c.deliverEvents)
	}
	for _, name := range names {
		if !slices.Contains(*list, name) {
			if len(name) > maxChannelBytes || c.countSubscriptions() == maxSubscriptions {
				c.out.addError(fmt.Sprintf("ERR a connection can have at most %d subscriptions. Each channel name "+
					"can have at most %d bytes",
					maxSubscriptions, maxChannelBytes))
				return
			}
			*list = append(*list, name)
		}
		c.acknowledgeSubscription(reply, name)
	}
}

// removeSubscriptions removes names from list, or all its entries if there are no names.
func (c *session) removeSubscriptions(reply string, list *[]string, names []string) {
	if len(names) == 0 {
		names = slices.Clone(*list)
	}
	if len(names) == 0 {
		c.out.startPush(3)
		c.out.addStrings(reply)
		c.out.addNull('$')
		c.out.addInteger(c.countSubscriptions())
	}
	for _, name := range names {
		*list = slices.DeleteFunc(*list, func(other string) bool { return other == name })
		c.acknowledgeSubscription(reply, name)
	}
}

func (c *session) acknowledgeSubscription(reply, name string) {
	c.out.startPush(3)
	c.out.addStrings(reply, name)
	c.out.addInteger(c.countSubscriptions())
}

func (s *Server) addSubscriber(c *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.subscribers[c] = struct{}{}
	s.subscriberCount.Set(float64(len(s.subscribers)))
}

func (s *Server) removeSubscriber(c *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.subscribers, c)
	s.subscriberCount.Set(float64(len(s.subscribers)))
}

// deliverEvents writes the queued events until the connection is closed.
func (c *session) deliverEvents() {
	defer c.cancel() // After a panic, the client must not wait for events that never come.
	for {
		select {
		case batch := <-c.queue:
			c.respond(func() { c.addEvents(batch) })
		case <-c.ctx.Done():
			return
		}
	}
}

// addEvents adds the events that the client has subscribed to and may read.
func (c *session) addEvents(batch eventBatch) {
	caller, hasAccess := c.currentCaller(batch.state)
	for _, e := range batch.events {
		if !hasAccess || !mayReadCluster(batch.state, caller, e.cluster) {
			continue
		}
		if slices.Contains(c.channels, e.channel) {
			c.out.startPush(3)
			c.out.addStrings("message", e.channel, e.text)
		}
		for _, pattern := range c.patterns {
			if matchesPattern(pattern, e.channel) {
				c.out.startPush(4)
				c.out.addStrings("pmessage", pattern, e.channel, e.text)
			}
		}
	}
}

// matchesPattern reports whether a channel matches a glob pattern of Redis. Its time is at most
// proportional to the product of both lengths. path.Match cannot be used, because it rejects the
// class [-+], to which node-redis subscribes.
func matchesPattern(pattern, channel string) bool {
	// After a mismatch, the latest star takes one more byte, and the match resumes from there.
	var resumePattern, resumeChannel string
	for channel != "" {
		if rest, isStar := strings.CutPrefix(pattern, "*"); isStar {
			pattern, resumePattern, resumeChannel = rest, rest, channel
		} else if rest, ok := matchByte(pattern, channel[0]); ok {
			pattern, channel = rest, channel[1:]
		} else if resumeChannel != "" {
			resumeChannel = resumeChannel[1:]
			pattern, channel = resumePattern, resumeChannel
		} else {
			return false
		}
	}
	return strings.Trim(pattern, "*") == ""
}

// matchByte reports whether the first element of a pattern matches b, and returns the other elements.
func matchByte(pattern string, b byte) (rest string, ok bool) {
	switch {
	case pattern == "":
		return "", false
	case pattern[0] == '?':
		return pattern[1:], true
	case pattern[0] == '[':
		return matchClass(pattern[1:], b)
	case pattern[0] == '\\' && len(pattern) > 1:
		return pattern[2:], pattern[1] == b
	}
	return pattern[1:], pattern[0] == b
}

// matchClass is like matchByte for the text after an opening bracket.
func matchClass(class string, b byte) (rest string, ok bool) {
	class, isNegated := strings.CutPrefix(class, "^")
	for class != "" && class[0] != ']' {
		low, high, length := class[0], class[0], 1
		if class[0] == '\\' && len(class) > 1 {
			low, high, length = class[1], class[1], 2
		} else if len(class) > 2 && class[1] == '-' {
			low, high, length = min(class[0], class[2]), max(class[0], class[2]), 3
		}
		ok = ok || (low <= b && b <= high)
		class = class[length:]
	}
	return strings.TrimPrefix(class, "]"), ok != isNegated
}
