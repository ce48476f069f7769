package backup

import (
	"bytes"
	"os"
	"path/filepath"
	"time"

	"github.com/quorate/quorate/witness"
)

// Creator creates backups from the replicated state of one witness.
type Creator struct {
	// Cluster, Witness and Version are copied to the [Manifest].
	Cluster, Witness, Version string

	State func() *witness.State
	// DataKeys returns the keys that decrypt the secrets in a state, by version.
	DataKeys    func(*witness.State) (map[uint64][]byte, error)
	Sign        SignFunc
	DNSKeyFiles []string // DNSKeyFiles lists the files with DNSSEC keys, which are not part of the state.
}

// Create returns an encrypted backup of the current state. The backup is signed if this witness has
// an active signing key in that state.
func (k *Creator) Create() ([]byte, error) {
	s := k.State()
	keys, err := k.DataKeys(s)
	if err != nil {
		return nil, err
	}
	content := &Content{State: s, DataKeys: keys, Files: map[string][]byte{}}
	for _, file := range k.DNSKeyFiles {
		if content.Files["dns/"+filepath.Base(file)], err = os.ReadFile(file); err != nil {
			return nil, err
		}
	}
	var out bytes.Buffer
	m := Manifest{Cluster: k.Cluster, Witness: k.Witness, Version: k.Version, Wall: time.Now().UnixMilli()}
	sign := k.Sign
	// Without a published key, the signature could not be verified.
	if s.Signer(k.Witness).ActiveKey() == nil {
		sign = nil
	}
	_, err = Write(&out, content, m, s.Config.Backup.Recipients, sign)
	return out.Bytes(), err
}

// DecryptFile reads the backup at path, and decrypts it with the private key in keyFile. If
// trustedKeysFile is not "", the backup must be signed with one of the witness keys in that file;
// see [Backup.VerifySigner].
func DecryptFile(path, keyFile, trustedKeysFile string) (*Backup, *Content, error) {
	b, err := ReadFile(path)
	if err != nil {
		return nil, nil, err
	}
	if trustedKeysFile != "" {
		if err := b.VerifySigner(trustedKeysFile); err != nil {
			return nil, nil, err
		}
	}
	k, err := os.Open(keyFile)
	if err != nil {
		return nil, nil, err
	}
	defer k.Close()
	c, err := b.Decrypt(k)
	return b, c, err
}

// ReadFile calls [Read] for the file at path.
func ReadFile(path string) (*Backup, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return Read(f)
}
