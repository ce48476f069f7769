package authn

import (
	"context"
	"log/slog"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
)

const (
	firstAdmin             = "admin"
	bootstrapRetryInterval = time.Second
)

// BootstrapAdmin creates the first principal, "admin", if the HTTP API uses TLS (secured is true).
// That principal authenticates with the certificate that `witnessctl init` created. Only the Raft
// leader proposes it.
//
// Without TLS, every client has full access until a principal is configured, and BootstrapAdmin
// only logs a warning. It returns nil when a principal exists or ctx ends.
func BootstrapAdmin(ctx context.Context, node witness.Node, secured bool, log *slog.Logger) error {
	warned := false
	for {
		changed := node.Changed()
		s := node.State()
		if s.HasPrincipals() {
			return nil
		}
		if !secured && !warned && s.ClusterID != 0 {
			warned = true
			log.Warn("access control is disabled, so any client that reaches this witness can power off hosts. " +
				"Create an admin with `witnessctl access grant`")
		}
		var wait <-chan time.Time
		if secured && node.IsLeader() && s.ClusterID != 0 {
			_, err := node.Propose(ctx, access.SetPrincipal{
				Principal: access.Principal{
					Name:  firstAdmin,
					Kind:  access.KindUser,
					Roles: []access.Grant{{Role: access.RoleAdmin}},
				},
				By:     access.KindWitness + " " + node.Name(),
				Reason: "initial admin, who signs in with a certificate",
			})
			if err != nil && ctx.Err() == nil {
				log.Info("cannot create the initial admin user yet. This will be retried", "err", err)
			}
			wait = time.After(bootstrapRetryInterval)
		}
		select {
		case <-changed:
		case <-wait:
		case <-ctx.Done():
			return nil
		}
	}
}
