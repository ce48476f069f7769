package backup_test

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/backup"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// newState returns the state of a witness cluster in which w1 signs with key.
func newState(t *testing.T, key ed25519.PrivateKey) *witness.State {
	t.Helper()
	l := memlog.New()
	l.Must(t,
		entry.Bootstrap{ClusterID: 7, Level: entry.MaxFeatureLevel},
		audit.SetSigningKey{
			Witness:   "w1",
			PublicKey: base64.StdEncoding.EncodeToString(key.Public().(ed25519.PublicKey)),
		},
		witness.Configure{Config: witness.Config{Sites: []host.Site{{Name: "north"}}}, By: "anna"},
	)
	return l.State()
}

// newKey generates a backup key, and checks that the configuration accepts its public key but
// rejects a mistyped one.
func newKey(t *testing.T) (private, public string) {
	t.Helper()
	private, public, err := backup.GenerateKey("test")
	must.NoError(t, err)
	cfg := witness.Config{Backup: witness.BackupSpec{Recipients: []string{public}}}
	if f := cfg.Validate(nil); len(f) > 0 {
		t.Errorf("a configuration with a new key was rejected: %v", f)
	}
	cfg.Backup.Recipients[0] = public[:30] + "q" + public[31:]
	if f := cfg.Validate(nil); len(f) != 1 && public[30] != 'q' {
		t.Errorf("a typing error is not seen: %v", f)
	}
	return private, public
}

func newSignFunc(key ed25519.PrivateKey) backup.SignFunc {
	return func(text func(string) []byte) (string, string) {
		id := audit.KeyID(key.Public().(ed25519.PublicKey))
		return id, base64.StdEncoding.EncodeToString(ed25519.Sign(key, text(id)))
	}
}

func TestBackup(t *testing.T) {
	key := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{1}, 32))
	s := newState(t, key)
	mine, public := newKey(t)
	other, second := newKey(t)
	unrelated, _ := newKey(t)
	var file bytes.Buffer
	content := &backup.Content{
		State:    s,
		DataKeys: map[uint64][]byte{3: []byte("data key")},
		Files:    map[string][]byte{"witnessd.yaml": []byte("name: w1\n")},
	}
	m, err := backup.Write(&file, content, backup.Manifest{Cluster: "quorate", Witness: "w1", Version: "test", Wall: 5},
		[]string{public, second}, newSignFunc(key))
	if err != nil || m.Index != s.Index {
		t.Fatal(m, err)
	}
	if bytes.Contains(file.Bytes(), []byte("north")) || bytes.Contains(file.Bytes(), []byte("data key")) {
		t.Error("the content can be read without a key")
	}
	b, err := backup.Read(bytes.NewReader(file.Bytes()))
	if err != nil || b.StateHash != s.Hash() || b.Signature == nil {
		t.Fatal(b, err)
	}
	for _, k := range []string{mine, other} {
		c, err := b.Decrypt(strings.NewReader(k))
		must.NoError(t, err)
		hasConfigFile := string(c.Files["witnessd.yaml"]) == "name: w1\n"
		if c.State.Hash() != s.Hash() || string(c.DataKeys[3]) != "data key" || !hasConfigFile {
			t.Fatalf("the decrypted backup differs from the original: %v", c)
		}
	}
	if _, err := b.Decrypt(strings.NewReader(unrelated)); err == nil || !strings.Contains(err.Error(), public) {
		t.Errorf("got %v for an unrelated key, want an error that names the required key", err)
	}
	for i := 0; i < file.Len(); i += 97 { // A changed byte must never result in a different state.
		raw := bytes.Clone(file.Bytes())
		raw[i] ^= 1
		b, err := backup.Read(bytes.NewReader(raw))
		if err != nil {
			continue
		}
		c, err := b.Decrypt(strings.NewReader(mine))
		if err == nil && c.State.Hash() != s.Hash() {
			t.Fatalf("byte %d was changed, and a different state was accepted", i)
		}
	}
	// An attacker who has the public key can forge a backup, but cannot sign it.
	file.Reset()
	forger := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{2}, 32))
	must.Get(backup.Write(&file, content, backup.Manifest{Witness: "w1"}, []string{public}, newSignFunc(forger)))(t)
	b = must.Get(backup.Read(&file))(t)
	if _, err := b.Decrypt(strings.NewReader(mine)); err == nil ||
		!strings.Contains(err.Error(), "no valid signature of witness w1") {
		t.Errorf("a made-up backup: %v", err)
	}
	testForgedState(t, key, forger, mine, public)
	if _, err := backup.Write(&file, content, backup.Manifest{}, nil, nil); err == nil {
		t.Error("a backup without recipients was written, want an error")
	}
}

// testForgedState checks that a forged state with the forger's own signing key passes Decrypt, and
// that only VerifySigner rejects it.
func testForgedState(t *testing.T, real, forger ed25519.PrivateKey, mine, public string) {
	t.Helper()
	keys := filepath.Join(t.TempDir(), "keys.json")
	own := real.Public().(ed25519.PublicKey)
	text := fmt.Sprintf(`{"keys":[{"witness":"w1","id":%q,"public":%q}]}`, audit.KeyID(own),
		base64.StdEncoding.EncodeToString(own))
	must.WriteFile(t, keys, text)
	for _, by := range []ed25519.PrivateKey{real, forger} {
		var file bytes.Buffer
		must.Get(backup.Write(&file, &backup.Content{State: newState(t, by)}, backup.Manifest{Witness: "w1"},
			[]string{public}, newSignFunc(by)))(t)
		b := must.Get(backup.Read(&file))(t)
		if _, err := b.Decrypt(strings.NewReader(mine)); err != nil {
			t.Error(err)
		}
		if err := b.VerifySigner(keys); (err == nil) != by.Equal(real) {
			t.Errorf("made up: %t, trusted: %v", by.Equal(forger), err)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add([]byte("no tar"))
	f.Fuzz(func(t *testing.T, raw []byte) {
		if b, err := backup.Read(bytes.NewReader(raw)); err == nil {
			_, _ = b.Decrypt(strings.NewReader("AGE-SECRET-KEY-1"))
		}
	})
}
