package httpapi

import (
	"context"
	"errors"
	"net"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
)

// ruleEntryRate refuses a request because its sender adds Raft log entries too fast.
const ruleEntryRate = "quota.entries"

// These constants set the rate at which one sender may add Raft log entries through one witness. A
// member of a lease calls at most ten times a second, and a renewal without a change adds no entry.
const (
	entriesPerSecond = 10
	entryBurst       = 200
)

// isOverQuota reports whether a command was refused because of a quota, and so had no effect.
func isOverQuota(err error) bool {
	var refusal *entry.Error
	return errors.As(err, &refusal) && strings.HasPrefix(refusal.Rule, "quota.")
}

// admitEntry refuses a command that exceeds its sender's quota or rate, before it enters the log.
func (a *API) admitEntry(ctx context.Context, cmd entry.Command) error {
	s, c := a.backend.State(), callerOf(ctx)
	// The quota is measured in cluster time, which excludes the periods without a Raft leader.
	refusal := s.CheckQuota(c.attribution.Principal, cmd, a.backend.ElapsedAt(time.Now()).Add(-s.Leaderless))
	if sender := a.entrySender(c, cmd); refusal == nil && sender != "" && !a.entryLimiter.Allow(sender) {
		refusal = &entry.Error{
			Code: entry.CodeExhausted,
			Rule: ruleEntryRate,
			Msg: "the request was refused, because this client has exceeded its rate limit for changes. " +
				"Try again in a second",
		}
	}
	if refusal == nil {
		return nil
	}
	if a.opts.Authenticator != nil {
		a.opts.Authenticator.RecordDenial(c.identity, c.address, access.Decision{
			Rule:   refusal.Rule,
			Reason: refusal.Msg,
		})
	}
	return refusal
}

// entrySender returns the key of the rate limit that a command counts against. It returns "" for a
// caller who may change the configuration, and so has no limit.
func (a *API) entrySender(c *caller, cmd entry.Command) string {
	s := a.backend.State()
	// A member's current session has its own limit, so that no other caller can cost it the lease.
	if m, ok := cmd.(lease.MemberUpdate); ok {
		sender := "member " + m.Lease + "/" + m.Member
		if _, current := s.KV.Lease(m.Session); !current {
			sender += " without a session"
		}
		return sender
	}
	if s.Authorize(c.identity, access.PermissionConfigure, access.Target{}).Allowed {
		return ""
	}
	// The nodes of a cluster share a principal, and a faulty one must not use up the rate of its
	// peers.
	address, _, _ := net.SplitHostPort(c.address)
	return "principal " + c.identity.Name + " at " + connlimit.NetworkKey(address)
}
