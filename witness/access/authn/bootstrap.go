package authn

import (
	"context"
	"log/slog"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
)

const (
	firstAdmin     = "admin"
	bootstrapPause = time.Second
)

// BootstrapAdmin declares the first principal, if the HTTP API is secured by TLS: whoever has the certificate
// of "admin", which `witnessctl init` made. Ports that are in clear stay open to everybody until somebody is
// declared, and the log says so. It ends when somebody is, or with ctx.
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
				Principal: access.Principal{Name: firstAdmin, Kind: access.KindUser, Roles: []access.Grant{{Role: access.RoleAdmin}}},
				By:        access.KindWitness + " " + node.Name(), Reason: "initial admin, who signs in with a certificate",
			})
			if err != nil && ctx.Err() == nil {
				log.Info("cannot create the initial admin user yet. This will be retried", "err", err)
			}
			wait = time.After(bootstrapPause)
		}
		select {
		case <-changed:
		case <-wait:
		case <-ctx.Done():
			return nil
		}
	}
}
