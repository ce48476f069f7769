package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/quorate/quorate/witness/api"
)

func (a *app) secretsCommand() command {
	return command{
		use: "secrets", short: "How the secrets of fence devices are kept",
		example: "  witnessctl secrets status\n  witnessctl secrets rotate --reason 'w3 was stolen'",
		sub: []command{
			{use: "status", run: show(a, "/v1/secrets", writeSecrets), short: "Which data key seals the secrets, and which witnesses can open it"},
			{
				use: "rotate", changes: needsReason, run: a.rotateSecrets, short: "Seal the secrets of devices with a new data key",
				long: `rotate makes a new data key, for the witnesses that vote now, and seals every secret
with it within seconds. Do it after a witness was taken out. It keeps a witness that
is gone from reading secrets of later on; what it has read it knows, so change the
passwords of the devices too if its disk is in other hands.`,
				example: "  witnessctl secrets rotate --by anna --reason 'w3 was stolen'",
			},
		},
	}
}

func (a *app) rotateSecrets(ctx context.Context, _ []string) error {
	return do(ctx, a, post("/v1/secrets/rotate", api.ReasonOrder{By: a.by, Reason: a.reason}), writeSecrets)
}

func writeSecrets(w io.Writer, body *api.SecretsBody) {
	readOnlyNote(w, &body.Meta)
	fmt.Fprintf(w, "data key %d, which can be opened by %s\n", body.Version, dash(strings.Join(body.Witnesses, ", ")))
	fmt.Fprintf(w, "%s sealed with it, %d with an older one, %d in clear\n", count(body.Sealed, "secret"), body.Old, body.Clear)
}
