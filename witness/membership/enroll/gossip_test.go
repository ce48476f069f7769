package enroll

import (
	"bytes"
	"encoding/base64"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/membership"
)

type memberlistKeyring struct{ *memberlist.Keyring }

func (k memberlistKeyring) AddGossipKey(key []byte) error         { return k.AddKey(key) }
func (k memberlistKeyring) UseGossipKey(key []byte, _ bool) error { return k.UseKey(key) }

func TestFailedGossipKeyChangeIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, n := newFirstWitness(t, pki.WitnessCertLifetime, 0)
		n.Must(t, membership.RecordChange{Op: membership.OpRemove, Name: "w2"})
		keyring := memberlistKeyring{must.Get(memberlist.NewKeyring(nil, make([]byte, 32)))(t)}
		path, key := k.identityPath(pki.GossipKeyFile), bytes.Repeat([]byte{1}, 32)
		must.NoError(t, os.Mkdir(path, 0o700)) // A file cannot replace a directory.
		go func() { _ = k.RotateGossipKey(t.Context(), keyring, func(string) ([]byte, error) { return key, nil }) }()

		time.Sleep(30 * time.Second)
		must.NoError(t, os.Remove(path))
		time.Sleep(2 * time.Minute)
		must.Contain(t, string(must.Get(os.ReadFile(path))(t)), base64.StdEncoding.EncodeToString(key))
	})
}
