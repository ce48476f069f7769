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
	formatVersion = 1
	maxBytes      = 512 << 20 // This limits a backup and its decrypted content. A state has a few MB.

	manifestName  = "manifest.json"
	signatureName = "signature.json"
	contentName   = "content.age"

	stateName = "state.json"
	keyDir    = "keys/"  // It holds the data keys by version, in base64.
	fileDir   = "files/" // It holds other files that the witness needs, by name.
)

// Manifest describes a backup. It is not encrypted.
type Manifest struct {
	// Format is the version of the file format.
	Format  int    `json:"format"`
	Cluster string `json:"cluster"` // Cluster is the name of the witness cluster.
	// ClusterID identifies the witness cluster, in 16 hexadecimal digits.
	ClusterID string `json:"cluster_id"`
	// Incarnation counts how often the witness cluster was restored or recovered.
	Incarnation int `json:"incarnation,omitempty"`
	// FeatureLevel is the version of the state machine. It determines which releases can restore
	// the backup.
	FeatureLevel int    `json:"level"`
	Index        uint64 `json:"index"` // Index is the Raft log index of the state.
	StateHash    string `json:"state_hash"`
	Wall         int64  `json:"wall"` // Wall is the creation time in Unix milliseconds.
	// Witness is the witness that created the backup, and Version is its program version.
	Witness string `json:"witness"`
	Version string `json:"version"`
	// Recipients lists the public keys whose private keys can decrypt the backup.
	Recipients []string `json:"recipients"`
	// Size is the size of content.age in bytes.
	Size   int    `json:"size"`
	SHA256 string `json:"sha256"` // SHA256 is the hash of content.age, in hexadecimal.
}

// Signature is the signature of the manifest by the witness that created the backup.
type Signature struct {
	KeyID string `json:"key"` // KeyID identifies the signing key.
	Value string `json:"sig"` // Value is the Ed25519 signature of [SignedBytes], in base64.
}

// SignedBytes returns the bytes that the signature of a manifest covers.
func SignedBytes(manifest []byte) []byte { return append([]byte("quorate backup\n"), manifest...) }

// Content is the encrypted part of a backup.
type Content struct {
	State    *witness.State
	DataKeys map[uint64][]byte // DataKeys has the keys that decrypt the secrets in State, by version.
	Files    map[string][]byte // Files has files for operators and data that is not in State, by name.
}

// SignFunc signs the bytes that text returns for the key ID. It returns the key ID and the
// signature in base64.
type SignFunc func(text func(key string) []byte) (key, sig string)

// Write writes a backup of content to w, encrypted for the age public keys in recipients. If sign
// is nil, the backup is unsigned. The caller sets Cluster, Witness, Version and Wall in m. Write
// fills in the other fields, and returns the complete manifest.
func Write(w io.Writer, content *Content, m Manifest, recipients []string, sign SignFunc) (*Manifest, error) {
	state, err := content.State.Marshal()
	if err != nil {
		return nil, err
	}
	encrypted, err := encryptContent(content, state, recipients)
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256(encrypted)
	m.Format = formatVersion
	m.ClusterID = fmt.Sprintf("%016x", content.State.ClusterID)
	m.Incarnation = content.State.Incarnation
	m.FeatureLevel = content.State.FeatureLevel
	m.Index = content.State.Index
	m.StateHash = witness.HashSnapshot(state)
	m.Recipients = recipients
	m.Size = len(encrypted)
	m.SHA256 = hex.EncodeToString(sum[:])
	manifest, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return nil, err
	}
	archive := tar.NewWriter(w)
	if err := writeTarFile(archive, manifestName, manifest); err != nil {
		return nil, err
	}
	if sign != nil {
		var signature Signature
		signature.KeyID, signature.Value = sign(func(string) []byte { return SignedBytes(manifest) })
		raw, err := json.Marshal(signature)
		if err == nil {
			err = writeTarFile(archive, signatureName, raw)
		}
		if err != nil {
			return nil, err
		}
	}
	if err := writeTarFile(archive, contentName, encrypted); err != nil {
		return nil, err
	}
	return &m, archive.Close()
}

// encryptContent packs the marshaled state, the data keys and the files into a gzipped tar archive,
// and encrypts it with age for all recipients.
func encryptContent(content *Content, state []byte, recipients []string) ([]byte, error) {
	if len(recipients) == 0 {
		return nil, errors.New("no backup encryption key is configured. " +
			"Create one with `witnessctl backup key create`, and add its public key to `backup.recipients`")
	}
	var to []age.Recipient
	for _, text := range recipients {
		r, err := age.ParseX25519Recipient(text) //nolint:staticcheck // GenerateKey gives the reason.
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
	archive := tar.NewWriter(zip)
	err = writeTarFile(archive, stateName, state)
	for version, key := range content.DataKeys {
		name := keyDir + strconv.FormatUint(version, 10)
		encoded := base64.StdEncoding.EncodeToString(key) + "\n"
		err = errors.Join(err, writeTarFile(archive, name, []byte(encoded)))
	}
	for name, raw := range content.Files {
		err = errors.Join(err, writeTarFile(archive, fileDir+name, raw))
	}
	if err = errors.Join(err, archive.Close(), zip.Close(), enc.Close()); err != nil {
		return nil, fmt.Errorf("cannot create the backup archive: %w", err)
	}
	return out.Bytes(), nil
}

func writeTarFile(t *tar.Writer, name string, raw []byte) error {
	header := &tar.Header{Name: name, Mode: 0o600, Size: int64(len(raw)), Format: tar.FormatUSTAR}
	if err := t.WriteHeader(header); err != nil {
		return err
	}
	_, err := t.Write(raw)
	return err
}

// Backup is a backup that has been read, but whose content is still encrypted.
type Backup struct {
	Manifest
	Signature *Signature // Signature is nil if the backup is unsigned.

	manifest, encrypted []byte
}

// Read reads a backup, and checks its format version and the checksum of its content. It neither
// decrypts the content nor verifies the signature.
func Read(r io.Reader) (*Backup, error) {
	files, err := readTarFiles(r)
	if err != nil {
		return nil, fmt.Errorf("cannot read the file as a Quorate backup: %w", err)
	}
	b := &Backup{manifest: files[manifestName], encrypted: files[contentName]}
	if err := json.Unmarshal(b.manifest, &b.Manifest); err != nil || b.encrypted == nil {
		return nil, errors.New("the file is not a Quorate backup, because its manifest or content is missing")
	}
	if b.Format != formatVersion {
		return nil, fmt.Errorf("the backup has format %d, but this version of Quorate reads only format %d. "+
			"Use Quorate %s, which wrote the backup", b.Format, formatVersion, b.Version)
	}
	if sum := sha256.Sum256(b.encrypted); hex.EncodeToString(sum[:]) != b.SHA256 {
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

// readTarFiles returns the files of a tar archive by name. It fails if their total size exceeds
// maxBytes, which limits the memory that a hostile file can use.
func readTarFiles(r io.Reader) (map[string][]byte, error) {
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
		left -= int64(len(raw))
		if err == nil && left < 0 {
			err = fmt.Errorf("the content is larger than %d MB", maxBytes>>20)
		}
		if err != nil {
			return nil, err
		}
		out[h.Name] = raw
	}
}

// Decrypt decrypts the backup with a private key, in the format that `witnessctl backup key create`
// and age-keygen write. It rebuilds the state in memory, and compares its hash with the manifest.
//
// If the backup is signed, the signing key must be one that the decrypted state lists. This does
// not show who created the backup; use [Backup.VerifySigner] for that.
func (b *Backup) Decrypt(key io.Reader) (*Content, error) {
	ids, err := age.ParseIdentities(key)
	if err != nil {
		return nil, fmt.Errorf("cannot read the key file: %w", err)
	}
	plain, err := age.Decrypt(bytes.NewReader(b.encrypted), ids...)
	if err != nil {
		return nil, fmt.Errorf("this key cannot decrypt the backup. "+
			"Use the private key that belongs to the public key %s. Cause: %w", strings.Join(b.Recipients, " or "), err)
	}
	zip, err := gzip.NewReader(plain)
	if err != nil {
		return nil, fmt.Errorf("the backup is damaged: %w", err)
	}
	files, err := readTarFiles(zip)
	if err != nil {
		return nil, fmt.Errorf("the backup is damaged: %w", err)
	}
	content := &Content{DataKeys: map[uint64][]byte{}, Files: map[string][]byte{}}
	if content.State, err = witness.Unmarshal(files[stateName]); err != nil {
		cause := errors.Unwrap(err)
		if cause == nil { // The error already names the fault, such as a version mismatch.
			return nil, fmt.Errorf("cannot use this backup. Details: %w", err)
		}
		return nil, fmt.Errorf("the backup is damaged or was written by another Quorate version. Try again with the "+
			"version that wrote it. If that also fails, use another backup. Details: %w", cause)
	}
	if got := content.State.Hash(); got != b.StateHash {
		return nil, fmt.Errorf("the backup is damaged. "+
			"The hash of its data (%s) does not match the hash in its manifest (%s). Use another backup",
			got, b.StateHash)
	}
	for name, raw := range files {
		if text, ok := strings.CutPrefix(name, keyDir); ok {
			version, versionErr := strconv.ParseUint(text, 10, 64)
			dataKey, decodeErr := base64.StdEncoding.DecodeString(strings.TrimSpace(string(raw)))
			if err := errors.Join(decodeErr, versionErr); err != nil {
				return nil, fmt.Errorf("the backup is damaged. The key that decrypts its secrets (key version %q) "+
					"is unreadable. Use another backup. Cause: %w",
					text, err)
			}
			content.DataKeys[version] = dataKey
		}
		if text, ok := strings.CutPrefix(name, fileDir); ok {
			content.Files[path.Clean(text)] = raw
		}
	}
	return content, b.verifySignatureWithState(content.State)
}

// verifySignatureWithState checks the signature, if there is one, against the public keys in the
// backup's own state. This detects damage, but not forgery. See [Backup.VerifySigner].
func (b *Backup) verifySignatureWithState(s *witness.State) error {
	if b.Signature == nil {
		return nil
	}
	for _, signer := range s.Signers() {
		for _, k := range signer.Keys {
			if b.isSignedWith(signer.Witness, k.ID, k.PublicKey) {
				return nil
			}
		}
	}
	return b.invalidSignatureError()
}

// VerifySigner returns an error unless the backup is signed with one of the witness keys in file,
// which an operator has saved from `witnessctl audit keys -o json`. The keys inside the backup
// cannot show this, because a forger would put their own keys there.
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
		if b.isSignedWith(k.Witness, k.ID, k.Public) {
			return nil
		}
	}
	return b.invalidSignatureError()
}

// isSignedWith reports whether the manifest names the witness node, and has a valid signature by
// the key with the given ID and base64 public key.
func (b *Backup) isSignedWith(node, id, key string) bool {
	if b.Signature == nil || id != b.Signature.KeyID || node != b.Witness {
		return false
	}
	sig, err := base64.StdEncoding.DecodeString(b.Signature.Value)
	public, perr := audit.ParsePublicKey(key)
	return errors.Join(err, perr) == nil && ed25519.Verify(public, SignedBytes(b.manifest), sig)
}

func (b *Backup) invalidSignatureError() error {
	return fmt.Errorf("the backup has no valid signature of witness %s. It may have been modified or forged", b.Witness)
}
