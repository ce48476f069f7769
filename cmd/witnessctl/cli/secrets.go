package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/quorate/quorate/witness/api"
)

func (a *app) secretsCommand() command {
	return command{
		use: "secrets", short: "Manage the encryption of stored secrets, such as BMC passwords",
		example: "  witnessctl secrets status\n  witnessctl secrets rotate --reason 'w3 was stolen'",
		sub: []command{
			{
				use:   "status",
				run:   showPath(a, "/v1/secrets", writeSecrets),
				short: "Show the current encryption key version, and which witnesses can decrypt secrets",
			},
			{
				use:     "rotate",
				changes: reasonRequired,
				run:     a.rotateSecrets,
				short:   "Rotate the encryption key (data key) and re-encrypt all secrets",
				long: `Create a new key for encrypting stored secrets, such as fence device passwords. Only the
current voting witnesses receive the key. All secrets are re-encrypted with it within seconds.
Rotate the key after you remove a witness, so that the removed witness cannot decrypt
secrets that you store later.

Rotation does not protect the secrets that a removed witness already has on its disk. If
that disk may be compromised, also change the passwords of the fence devices.`,
				example: "  witnessctl secrets rotate --by anna --reason 'w3 was stolen'",
			},
		},
	}
}

// rotateSecrets runs `secrets rotate`, which replaces the key that encrypts the stored secrets.
func (a *app) rotateSecrets(ctx context.Context, _ []string) error {
	return sendAndPrint(ctx, a, postCall("/v1/secrets/rotate", api.ReasonRequest{By: a.by, Reason: a.reason}),
		writeSecrets)
}

// writeSecrets prints which witnesses have the current data key, and how many secrets it encrypts.
func writeSecrets(w io.Writer, body *api.SecretsBody) {
	writeReadOnlyNote(w, &body.Meta)
	if body.Version == 0 {
		fmt.Fprintln(w, "the key that encrypts the stored secrets (data key) has not been created yet")
		fmt.Fprintf(w, "%s will stay unencrypted until the witnesses create that key\n",
			formatCount(body.Unencrypted, "secret"))
		return
	}
	fmt.Fprintf(w, "the key that encrypts the stored secrets (data key, version %d) is available to %s\n",
		body.Version, cmp.Or(strings.Join(body.Witnesses, ", "), "no witness"))
	fmt.Fprintf(w, "%s encrypted with this key, %d with an older key, %d unencrypted\n",
		formatCount(body.Encrypted, "secret"), body.EncryptedWithOldKey, body.Unencrypted)
}
