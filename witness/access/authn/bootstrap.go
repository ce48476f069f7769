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
			log.Warn("nobody is declared, so whoever reaches the ports of this witness may do everything, power off hosts too: declare an admin with `witnessctl access grant`")
		}
		var wait <-chan time.Time
		if secured && node.IsLeader() && s.ClusterID != 0 {
			_, err := node.Propose(ctx, access.SetPrincipal{
				Principal: access.Principal{Name: firstAdmin, Kind: access.Person, Roles: []access.Grant{{Role: access.RoleAdmin}}},
				By:        access.Machine + " " + node.Name(), Reason: "the first one, by its certificate",
			})
			if err != nil && ctx.Err() == nil {
				log.Info("the first admin is not declared yet", "err", err)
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
