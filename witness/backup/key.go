package backup

import (
	"fmt"

	"filippo.io/age"
)

// GenerateKey creates an age key pair for backups. The result private is the content of a key file
// that starts with comment. It decrypts backups, and must be stored securely. The result public
// belongs in the setting backup.recipients.
func GenerateKey(comment string) (private, public string, err error) {
	// Post-quantum keys need age 1.3 or later, and Debian 12 has age 1.1.
	id, err := age.GenerateX25519Identity() //nolint:staticcheck // See above.
	if err != nil {
		return "", "", err
	}
	public = id.Recipient().String()
	return fmt.Sprintf("# %s\n# public key: %s\n%s\n", comment, public, id), public, nil
}
