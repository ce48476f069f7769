package backup

import (
	"bytes"
	"os"
	"path/filepath"
	"time"

	"github.com/quorate/quorate/witness"
)

// Creator makes backups of what one witness knows.
type Creator struct {
	Cluster, Witness, Version string

	State       func() *witness.State
	DataKeys    func(*witness.State) (map[uint64][]byte, error)
	Sign        SignFunc
	DNSKeyFiles []string // files with which the witnesses sign zones: the state does not have them
}

// Create returns a backup of the present state.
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
	if s.Signer(k.Witness).ActiveKey() == nil { // nobody could check it yet
		sign = nil
	}
	_, err = Write(&out, content, m, s.Config.Backup.Recipients, sign)
	return out.Bytes(), err
}

// DecryptFile opens a backup with the private key in a file. keys has the public
// keys of the witnesses that may have made it; "" = anybody.
func DecryptFile(path, key, keys string) (*Backup, *Content, error) {
	b, err := ReadFile(path)
	if err != nil {
		return nil, nil, err
	}
	if keys != "" {
		if err := b.VerifySigner(keys); err != nil {
			return nil, nil, err
		}
	}
	k, err := os.Open(key)
	if err != nil {
		return nil, nil, err
	}
	defer k.Close()
	c, err := b.Decrypt(k)
	return b, c, err
}

// ReadFile is [Read] for a file.
func ReadFile(path string) (*Backup, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return Read(f)
}
