package backup

import (
	"fmt"

	"filippo.io/age"
)

// GenerateKey creates an age key pair for backups. The result private is the content of a key file
// that starts with comment. It decrypts backups, and must be stored securely. The result public
// belongs in the setting backup.recipients.
func GenerateKey(comment string) (private, public string, err error) {
	id, err := age.GenerateX25519Identity()
	if err != nil {
		return "", "", err
	}
	public = id.Recipient().String()
	return fmt.Sprintf("# %s\n# public key: %s\n%s\n", comment, public, id), public, nil
}
