package core

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/quorate/quorate/witness/api"
)

// This file is the standby's side of failsafe mode, in which a primary that cannot reach the
// witnesses stays writable while every standby promises not to take over. A standby keeps its
// promises by reporting to the witnesses how long they last. Until then, the witnesses do not
// conclude from elapsed time that the primary has stopped.
//
// Invariant: a promise is on disk before the primary is told, and the key is gone from the disk
// before the witnesses are told that there will be no more promises. Otherwise a restarted standby
// could forget a promise or give a new one, and be promoted while the primary still accepts writes.

// FailsafeMessage is a failsafe request of the primary, or a standby's reply that repeats the
// request.
type FailsafeMessage struct {
	Lease   string `json:"lease"`
	Standby string `json:"standby"`
	Reply   bool   `json:"reply,omitempty"`
	// Sent is when the primary sent the request, by its own clock. It is also the nonce: a key is
	// used by one agent process only, whose clock never goes back.
	Sent time.Duration `json:"sent"`
	// Duration is how long the standby must not take over: the ttl and the primary's self-fencing
	// time. It is 0 in a request that only checks the connection.
	Duration time.Duration `json:"duration,omitempty"`
	MAC      []byte        `json:"mac"`
}

// signedWith returns a copy of the message with an HMAC-SHA256 of its other fields.
func (m FailsafeMessage) signedWith(key string) FailsafeMessage {
	mac := hmac.New(sha256.New, []byte(key))
	fmt.Fprintf(mac, "%q %q %t %d %d", m.Lease, m.Standby, m.Reply, m.Sent, m.Duration)
	m.MAC = mac.Sum(nil)
	return m
}

// isSignedWith reports whether the message is authentic. An empty key authenticates nothing.
func (m FailsafeMessage) isSignedWith(key string) bool {
	return key != "" && hmac.Equal(m.MAC, m.signedWith(key).MAC)
}

// Promises is the state that a standby keeps on disk.
type Promises struct {
	// Key authenticates the primary's requests. No promise is given while it is empty.
	Key string `json:"key,omitempty"`
	// Nonce is [FailsafeMessage.Sent] of the last request that was granted under Key.
	Nonce time.Duration `json:"nonce,omitempty"`
	// Until is when the last promise expires, and Duration is how long that promise was for. Both
	// are 0 once it has expired.
	Until    time.Duration `json:"until,omitempty"`
	Duration time.Duration `json:"duration,omitempty"`
}

// promiser is the state of a standby.
type promiser struct {
	// The state in memory.
	current Promises
	// The state on disk.
	saved Promises
	// stopped is the generation in which the witnesses told this standby to stop promising, or 0.
	// The generation changes with the epoch and with the members of the cluster.
	stopped   uint64
	remaining int64 // remaining is how long the last promise still lasted at that moment, in milliseconds.
}

// RestorePromises loads the state that an earlier agent has saved. Times from another boot cannot
// be compared with the current clock, so a promise from before a reboot starts again with its full
// duration.
func (c *Core) RestorePromises(now time.Duration, saved Promises, rebooted bool) {
	c.promiser.saved = saved
	c.promiser.current = saved
	if rebooted && saved.Until != 0 {
		c.promiser.current.Until = now + saved.Duration
	}
}

// SavePromises clears an expired promise, and calls save if the promises have changed. save must
// return only when they are on stable storage. Call SavePromises before each [Core.Next].
func (c *Core) SavePromises(now time.Duration, save func(Promises) error) error {
	p := &c.promiser
	if now >= p.current.Until { // An old promise must not delay a failover after the next reboot.
		p.current.Until = 0
		p.current.Duration = 0
	}
	if p.current == p.saved {
		return nil
	}
	if err := save(p.current); err != nil {
		return err
	}
	p.saved = p.current
	return nil
}

// HandleFailsafeMessage processes a failsafe message from the network, which may be forged. It
// returns the reply to send, or nil. A promise is returned only after save has stored it.
func (c *Core) HandleFailsafeMessage(now time.Duration, m FailsafeMessage, save func(Promises) error) *FailsafeMessage {
	if m.Reply {
		c.handleFailsafeReply(now, m)
		return nil
	}
	p := &c.promiser.current
	if !m.isSignedWith(p.Key) || m.Sent < p.Nonce {
		return nil
	}
	// A repeated request is answered again, but does not extend the promise.
	if m.Duration > 0 && m.Sent > p.Nonce {
		p.Nonce = m.Sent
		p.Until = max(p.Until, now+m.Duration)
		p.Duration = p.Until - now
	}
	if c.SavePromises(now, save) != nil {
		return nil
	}
	m.Reply = true
	reply := m.signedWith(p.Key)
	return &reply
}

// updatePromiseSettings applies the key and the stop request from a response of the witnesses. A
// standby that learns that the lease has expired gives no more promises, and records how long its
// last promise lasts, rounded up to milliseconds. A primary therefore stops if only it is cut off
// from the witnesses.
func (c *Core) updatePromiseSettings(now time.Duration, settings api.FailsafeResponse) {
	p := &c.promiser
	if settings.Key != p.current.Key {
		p.current.Key = settings.Key
		p.current.Nonce = 0
	}
	switch {
	case !settings.Stop:
		p.stopped = 0
		p.remaining = 0
	case p.stopped != settings.Generation:
		// The value is not updated later, because every change of a report is written to the Raft
		// log.
		p.stopped = settings.Generation
		p.remaining = max(p.current.Until-now+time.Millisecond-1, 0).Milliseconds()
	}
}
