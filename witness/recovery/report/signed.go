package report

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/audit"
)

// Signed is a report with its signatures.
type Signed struct {
	Report     json.RawMessage `json:"report"` // Report holds exactly the signed bytes, which are one line.
	Signatures []Signature     `json:"signatures"`
}

// Signature is one witness's statement that it has built the same report from its own state.
type Signature struct {
	Witness   string `json:"witness"`
	Version   string `json:"version"` // Version is the witness's software version.
	KeyID     string `json:"key"`     // KeyID identifies the witness's audit key.
	PublicKey string `json:"public"`  // PublicKey is an Ed25519 key in base64.
	Sig       string `json:"sig"`     // Sig is the signature of [SignedMessage], in base64.
}

// SignedMessage returns the bytes that a signature covers. No other message that an audit key signs
// has the same prefix, so the signature cannot be reused for another purpose.
func SignedMessage(version string, report []byte) []byte {
	return fmt.Appendf(nil, "quorate report %s\n%s\n", version, report)
}

// sanitizeVersion replaces every character of a version that would need quoting in a shell with an
// underscore. The version appears in a command that readers of the report run.
func sanitizeVersion(version string) string {
	return strings.Map(func(r rune) rune {
		isDigit := r >= '0' && r <= '9'
		isLower := r >= 'a' && r <= 'z'
		isUpper := r >= 'A' && r <= 'Z'
		isAlphanumeric := isDigit || isLower || isUpper
		if isAlphanumeric || strings.ContainsRune(".+_-", r) {
			return r
		}
		return '_'
	}, version)
}

// isValidFor reports whether the signature is a valid signature of report by its own public key,
// and its fields are safe to print in a shell command. It does not check that the key is trusted.
func (signature *Signature) isValidFor(report []byte) bool {
	public, err := audit.ParsePublicKey(signature.PublicKey)
	if err != nil || signature.KeyID != audit.KeyID(public) {
		return false
	}
	// The decoder skips line breaks, which would split the OpenSSL command on the page.
	sig, err := base64.StdEncoding.DecodeString(signature.Sig)
	isCanonical := err == nil && base64.StdEncoding.EncodeToString(sig) == signature.Sig
	hasSafeVersion := signature.Version == sanitizeVersion(signature.Version)
	return isCanonical && hasSafeVersion && ed25519.Verify(public, SignedMessage(signature.Version, report), sig)
}

// OpenSSLCommand returns a shell command that verifies the signature with OpenSSL 3, for the report
// file named by $F. The fixed prefix turns the raw Ed25519 key into DER (RFC 8410).
func (signature *Signature) OpenSSLCommand() string {
	return fmt.Sprintf(`echo MCowBQYDK2VwAyEA%s | base64 -d > key.der; echo %s | base64 -d > sig; { echo quorate `+
		`report %s; grep -a '^{"quorate_report"' "$F"; } > text; `+
		`openssl pkeyutl -verify -pubin -keyform DER -inkey key.der -rawin -in text -sigfile sig`,
		signature.PublicKey, signature.Sig, signature.Version)
}

const (
	jsonBegin = "{\"report\":\n"
	dataBegin = "<script type=\"application/json\" id=\"report\">\n"
)

// JSON returns the signed report as a JSON file. The report has a line of its own, so that grep can
// extract it. The file can be embedded in HTML, because encoding/json has escaped every "<".
func (s *Signed) JSON() []byte {
	signatures, _ := json.Marshal(s.Signatures) // Strings always encode.
	return fmt.Appendf(nil, "%s%s\n,\"signatures\":%s}\n", jsonBegin, s.Report, signatures)
}

// htmlTrailer returns the end of the HTML file: the signatures and the embedded JSON. The signed
// hash cannot cover the signatures, so these bytes are fixed by [FormatVersion] and contain no
// prose.
func (s *Signed) htmlTrailer() []byte {
	var out []byte
	for _, signature := range s.Signatures {
		text := fmt.Sprintf("# %s %s %s %s\n%s",
			signature.Witness, signature.Version, signature.KeyID, signature.PublicKey, signature.OpenSSLCommand())
		out = fmt.Appendf(out, "<pre>%s</pre>\n", escape.HTML(text))
	}
	return fmt.Appendf(out, "%s%s</script>\n</body></html>\n", dataBegin, s.JSON())
}

// SniffLen is the number of bytes that [LooksLikeReport] needs.
const SniffLen = 64

// LooksLikeReport reports whether a file that begins with start is meant to be a report, in JSON or
// HTML.
func LooksLikeReport(start []byte) bool {
	start = bytes.TrimLeft(start, "{ \t\r\n")
	return bytes.HasPrefix(start, []byte(`"report"`)) || bytes.HasPrefix(start, []byte("<"))
}

// TrustedKey describes a witness's audit key that the reader of a report trusts.
type TrustedKey struct {
	Witness      string
	RetiredIndex uint64 // RetiredIndex is the Raft index at which the key was retired, or 0 if it is in use.
}

// Verification is the result of [Verify].
type Verification struct {
	Title          string    `json:"title,omitempty"`
	WitnessCluster string    `json:"witness_cluster,omitempty"`
	Head           AuditHead `json:"head,omitzero"`
	// CSVHash is the signed SHA-256 of the report's CSV file, if the report has such a file.
	CSVHash string `json:"csv_sha256,omitempty"`
	// Error explains why the file is unreadable or has been modified.
	Error string `json:"error,omitempty"`
	// SignedBy names the witnesses that have a valid signature with a trusted key.
	SignedBy []string `json:"signed"`
	// UnknownKeys holds the IDs of untrusted or retired keys with a valid signature.
	UnknownKeys []string `json:"unknown"`
}

// IsValid reports whether the report is unmodified, at least two witnesses have signed it with
// trusted keys, and no other key has signed it. The last condition is needed because anyone can add
// a signature to the file.
func (p *Verification) IsValid() bool {
	return p.Error == "" && len(p.SignedBy) >= 2 && len(p.UnknownKeys) == 0
}

// CheckCSV sets Error unless a CSV file is the one whose hash the verified report contains.
func (p *Verification) CheckCSV(file []byte) {
	if p.Error == "" && hexDigest(file) != p.CSVHash {
		p.Error = "the CSV file does not match the signed report. " +
			"The file was modified, or belongs to another report. " +
			"To get matching files, run `witnessctl service report --format zip`"
	}
}

// Verify checks the signatures of a report file in HTML or JSON, and that an HTML page matches its
// signed hash. trusted maps public keys in base64 to their witnesses. An unreadable or modified
// file is reported in [Verification.Error]. Verify returns an error only if the report has a newer
// format than this version supports.
func Verify(file []byte, trusted map[string]TrustedKey) (*Verification, error) {
	verification := &Verification{SignedBy: []string{}, UnknownKeys: []string{}}
	data := file
	isHTML := bytes.HasPrefix(file, []byte("<"))
	reject := func(format string, args ...any) (*Verification, error) {
		verification.Error = fmt.Sprintf(format, args...)
		return verification, nil
	}
	if isHTML {
		_, data, _ = bytes.Cut(file, []byte(dataBegin))
		data, _, _ = bytes.Cut(data, []byte("</script>"))
	}
	var signed Signed
	var report Report
	if json.Unmarshal(data, &signed) != nil || json.Unmarshal(signed.Report, &report) != nil || report.Format < 1 {
		return reject("the file does not contain a readable report")
	}
	if !bytes.Equal(data, signed.JSON()) || bytes.ContainsAny(signed.Report, "\n<") {
		return reject("the report's JSON has been modified or reformatted. Use the original file")
	}
	if report.Format > FormatVersion {
		return nil, fmt.Errorf("the report has format %d, but this version supports only format %d. "+
			"Use the witnessctl version that matches the report", report.Format, FormatVersion)
	}
	for _, signature := range signed.Signatures {
		key, known := trusted[signature.PublicKey]
		switch name := key.Witness; {
		case !textutil.IsValidName(signature.Witness):
			return reject("a signature in the report names %.64q, which is not a valid witness name", signature.Witness)
		case !signature.isValidFor(signed.Report):
			return reject("the signature of witness %.64q does not match the report", signature.Witness)
		case !known || key.RetiredIndex != 0 && report.Head.Index > key.RetiredIndex:
			verification.UnknownKeys = append(verification.UnknownKeys, signature.KeyID)
		case name != signature.Witness:
			return reject("key %s belongs to witness %s, but the report names %.64q as its signer", signature.KeyID,
				name, signature.Witness)
		case !slices.Contains(verification.SignedBy, name):
			verification.SignedBy = append(verification.SignedBy, name)
		}
	}
	if isHTML {
		body, ok := bytes.CutSuffix(file, signed.htmlTrailer())
		if !ok || hexDigest(body) != report.HTMLHash {
			return reject("the HTML page does not match the signed data, so the file was modified after it was signed")
		}
	}
	verification.Title = report.Title()
	verification.WitnessCluster = report.WitnessCluster
	verification.Head = report.Head
	verification.CSVHash = report.CSVHash
	return verification, nil
}
