package backup

import (
	"fmt"

	"filippo.io/age"
)

// GenerateKey returns the text of a new private key, which opens backups and belongs
// into a safe, and its public half, which is declared.
func GenerateKey(comment string) (private, public string, err error) {
	id, err := age.GenerateX25519Identity()
	if err != nil {
		return "", "", err
	}
	public = id.Recipient().String()
	return fmt.Sprintf("# %s\n# public key: %s\n%s\n", comment, public, id), public, nil
}
