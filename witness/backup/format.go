package backup

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strconv"
	"strings"

	"filippo.io/age"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/epoch"
)

const (
	format   = 1
	maxBytes = 512 << 20 // of a backup, and of what is in it; a state is some MB

	manifestName  = "manifest.json"
	signatureName = "signature.json"
	contentName   = "content.age"

	stateName  = "state.json"
	keyFolder  = "keys/"  // data keys by version, in base64
	fileFolder = "files/" // what else the witness needed, by name
)

// Manifest says what a backup is one of. It is not secret.
type Manifest struct {
	Format       int      `json:"format"`
	Cluster      string   `json:"cluster"`    // name of the witness cluster
	ClusterID    string   `json:"cluster_id"` // 16 hexadecimal digits
	Incarnation  int      `json:"incarnation,omitempty"`
	FeatureLevel int      `json:"level"` // feature level: which versions can restore it
	Index        uint64   `json:"index"` // log index of the state
	StateHash    string   `json:"state_hash"`
	Wall         int64    `json:"wall"` // Unix milliseconds when it was made
	Witness      string   `json:"witness"`
	Version      string   `json:"version"`
	Recipients   []string `json:"recipients"` // public keys whose private halves open it
	Size         int      `json:"size"`
	SHA256       string   `json:"sha256"` // of content.age
}

// Signature is the word of the witness that made a backup.
type Signature struct {
	KeyID string `json:"key"` // id of the key
	Sig   string `json:"sig"` // Ed25519 of [Text], in base64
}

// SignedBytes returns what the signature of a manifest covers.
func SignedBytes(manifest []byte) []byte { return append([]byte("quorate backup\n"), manifest...) }

// Content is what is inside.
type Content struct {
	State    *witness.State
	DataKeys map[uint64][]byte // data keys by version
	Files    map[string][]byte // by name; for people, and for what is not in the state
}

// SignFunc signs a text and returns the id of the key with the signature in base64.
type SignFunc func(text func(key string) []byte) (key, sig string)

// Write writes a backup. It completes the manifest, of which the caller fills in
// Cluster, Witness, Version and Wall.
func Write(w io.Writer, c *Content, m Manifest, recipients []string, sign SignFunc) (*Manifest, error) {
	state, err := c.State.Marshal()
	if err != nil {
		return nil, err
	}
	sealed, err := seal(c, state, recipients)
	if err != nil {
		return nil, err
	}
	sum, s := sha256.Sum256(sealed), c.State
	m.Format, m.ClusterID, m.Incarnation, m.FeatureLevel, m.Index, m.StateHash = format, fmt.Sprintf("%016x", s.ClusterID), s.Incarnation, s.FeatureLevel, s.Index, witness.HashSnapshot(state)
	m.Recipients, m.Size, m.SHA256 = recipients, len(sealed), hex.EncodeToString(sum[:])
	manifest, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return nil, err
	}
	t := tar.NewWriter(w)
	if err := put(t, manifestName, manifest); err != nil {
		return nil, err
	}
	if sign != nil {
		var g Signature
		g.KeyID, g.Sig = sign(func(string) []byte { return SignedBytes(manifest) })
		raw, err := json.Marshal(g)
		if err == nil {
			err = put(t, signatureName, raw)
		}
		if err != nil {
			return nil, err
		}
	}
	if err := put(t, contentName, sealed); err != nil {
		return nil, err
	}
	return &m, t.Close()
}

// seal packs and encrypts the content.
func seal(c *Content, state []byte, recipients []string) ([]byte, error) {
	if len(recipients) == 0 {
		return nil, errors.New("no backup encryption key is configured. " +
			"Create one with `witnessctl backup key create`, and add its public key to `backup.recipients`")
	}
	var to []age.Recipient
	for _, text := range recipients {
		r, err := age.ParseX25519Recipient(text)
		if err != nil {
			return nil, fmt.Errorf("%q in `backup.recipients` is not a valid public key: %w", text, err)
		}
		to = append(to, r)
	}
	var out bytes.Buffer
	enc, err := age.Encrypt(&out, to...)
	if err != nil {
		return nil, err
	}
	zip := gzip.NewWriter(enc)
	t := tar.NewWriter(zip)
	err = put(t, stateName, state)
	for version, key := range c.DataKeys {
		err = errors.Join(err, put(t, keyFolder+strconv.FormatUint(version, 10), []byte(base64.StdEncoding.EncodeToString(key)+"\n")))
	}
	for name, raw := range c.Files {
		err = errors.Join(err, put(t, fileFolder+name, raw))
	}
	if err = errors.Join(err, t.Close(), zip.Close(), enc.Close()); err != nil {
		return nil, fmt.Errorf("cannot create the backup archive: %w", err)
	}
	return out.Bytes(), nil
}

func put(t *tar.Writer, name string, raw []byte) error {
	if err := t.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(raw)), Format: tar.FormatUSTAR}); err != nil {
		return err
	}
	_, err := t.Write(raw)
	return err
}

// Backup is a backup that was read.
type Backup struct {
	Manifest
	Signature *Signature // nil = not signed

	manifest, sealed []byte
}

// Read reads a backup without opening it, and checks that it is whole.
func Read(r io.Reader) (*Backup, error) {
	files, err := unpack(r)
	if err != nil {
		return nil, fmt.Errorf("cannot read the file as a Quorate backup: %w", err)
	}
	b := &Backup{manifest: files[manifestName], sealed: files[contentName]}
	if err := json.Unmarshal(b.manifest, &b.Manifest); err != nil || b.sealed == nil {
		return nil, errors.New("the file is not a Quorate backup, because its manifest or content is missing")
	}
	if b.Format != format {
		return nil, fmt.Errorf("the backup has format %d, but this version reads only format %d. Use Quorate %s, which wrote the backup", b.Format, format, b.Version)
	}
	if sum := sha256.Sum256(b.sealed); hex.EncodeToString(sum[:]) != b.SHA256 {
		return nil, errors.New("the backup is damaged, because its checksum does not match. Use another backup")
	}
	if raw := files[signatureName]; raw != nil {
		b.Signature = &Signature{}
		if err := json.Unmarshal(raw, b.Signature); err != nil {
			return nil, fmt.Errorf("cannot read the signature of the backup: %w", err)
		}
	}
	return b, nil
}

func unpack(r io.Reader) (map[string][]byte, error) {
	out, left := map[string][]byte{}, int64(maxBytes)
	for t := tar.NewReader(r); ; {
		h, err := t.Next()
		if errors.Is(err, io.EOF) {
			return out, nil
		}
		if err != nil {
			return nil, err
		}
		raw, err := io.ReadAll(io.LimitReader(t, left+1))
		if left -= int64(len(raw)); err == nil && left < 0 {
			err = fmt.Errorf("the content is larger than %d MB", maxBytes>>20)
		}
		if err != nil {
			return nil, err
		}
		out[h.Name] = raw
	}
}

// Decrypt decrypts a backup with a private key, as `witnessctl backup key create` or
// age-keygen writes it, makes the state anew in memory, and compares its hash
// with the one that the witness had. A signature must be by a key that the state
// knows; see [Backup.VerifySigner] for what that does not prove.
func (b *Backup) Decrypt(key io.Reader) (*Content, error) {
	ids, err := age.ParseIdentities(key)
	if err != nil {
		return nil, fmt.Errorf("cannot read the key file: %w", err)
	}
	plain, err := age.Decrypt(bytes.NewReader(b.sealed), ids...)
	if err != nil {
		return nil, fmt.Errorf("this key cannot decrypt the backup. Use the private key that belongs to the public key %s. Cause: %w", strings.Join(b.Recipients, ", "), err)
	}
	zip, err := gzip.NewReader(plain)
	if err != nil {
		return nil, fmt.Errorf("the backup is damaged: %w", err)
	}
	files, err := unpack(zip)
	if err != nil {
		return nil, fmt.Errorf("the backup is damaged: %w", err)
	}
	c := &Content{DataKeys: map[uint64][]byte{}, Files: map[string][]byte{}}
	if c.State, err = witness.Unmarshal(files[stateName]); err != nil {
		return nil, err
	}
	if got := c.State.Hash(); got != b.StateHash {
		return nil, fmt.Errorf("the backup is damaged, because its state does not match its manifest. Use another backup. "+
			"The state hash is %s, but the manifest has %s", got, b.StateHash)
	}
	for name, raw := range files {
		if text, ok := strings.CutPrefix(name, keyFolder); ok {
			version, verr := strconv.ParseUint(text, 10, 64)
			if c.DataKeys[version], err = base64.StdEncoding.DecodeString(strings.TrimSpace(string(raw))); errors.Join(err, verr) != nil {
				return nil, fmt.Errorf("the backup is damaged. Key %q for decrypting its secrets cannot be read: %w", text, errors.Join(err, verr))
			}
		}
		if text, ok := strings.CutPrefix(name, fileFolder); ok {
			c.Files[path.Clean(text)] = raw
		}
	}
	return c, b.signed(c.State)
}

// signed checks the signature against the keys that the state knows. That finds
// damage; who made the backup is for [Backup.VerifySigner].
func (b *Backup) signed(s *witness.State) error {
	if b.Signature == nil {
		return nil
	}
	for _, g := range s.Signers() {
		for _, k := range g.Keys {
			if b.signedWith(g.Node, k.ID, k.PublicKey) {
				return nil
			}
		}
	}
	return b.madeUp()
}

// VerifySigner says whether a witness made the backup, by the public keys of the
// witnesses that somebody has kept in a file (`witnessctl audit keys -o json`).
// Those in the backup prove nothing: whoever makes one up puts his own there.
func (b *Backup) VerifySigner(file string) error {
	raw, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	keys, err := epoch.ParseKeys(raw)
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	for _, k := range keys {
		if b.signedWith(k.Witness, k.ID, k.Public) {
			return nil
		}
	}
	return b.madeUp()
}

func (b *Backup) signedWith(node, id, key string) bool {
	if b.Signature == nil || id != b.Signature.KeyID || node != b.Witness {
		return false
	}
	sig, err := base64.StdEncoding.DecodeString(b.Signature.Sig)
	public, perr := audit.ParsePublicKey(key)
	return errors.Join(err, perr) == nil && ed25519.Verify(public, SignedBytes(b.manifest), sig)
}

func (b *Backup) madeUp() error {
	return fmt.Errorf("the backup has no valid signature of witness %s. It may have been modified or forged", b.Witness)
}
