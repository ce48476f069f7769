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
	Report     json.RawMessage `json:"report"` // one line: the very bytes that are signed
	Signatures []Signature     `json:"signatures"`
}

// Signature is the word of one witness that it has made the same report from its own state.
type Signature struct {
	Witness   string `json:"witness"`
	Version   string `json:"version"` // of its program
	KeyID     string `json:"key"`     // id of its audit key
	PublicKey string `json:"public"`  // Ed25519, in base64
	Sig       string `json:"sig"`     // of [Text], in base64
}

// SignedMessage returns what a signature covers. Its first words are those of nothing else that an audit key signs.
func SignedMessage(version string, report []byte) []byte {
	return fmt.Appendf(nil, "quorate report %s\n%s\n", version, report)
}

// plain keeps of a version what needs no quoting in a shell.
func plain(version string) string {
	return strings.Map(func(r rune) rune {
		if r >= '0' && r <= '9' || r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || strings.ContainsRune(".+_-", r) {
			return r
		}
		return '_'
	}, version)
}

func (g *Signature) covers(report []byte) bool {
	public, err := audit.ParsePublicKey(g.PublicKey)
	if err != nil || g.KeyID != audit.KeyID(public) {
		return false
	}
	// The decoder skips line breaks, which would split the OpenSSLCommand command on the page.
	sig, err := base64.StdEncoding.DecodeString(g.Sig)
	isCanonical := err == nil && base64.StdEncoding.EncodeToString(sig) == g.Sig && g.Version == plain(g.Version)
	return isCanonical && ed25519.Verify(public, SignedMessage(g.Version, report), sig)
}

// OpenSSLCommand returns the shell line that checks the signature with OpenSSLCommand 3, for the file in $F. A fixed beginning makes DER of an Ed25519 key (RFC 8410).
func (g *Signature) OpenSSLCommand() string {
	return fmt.Sprintf(`echo MCowBQYDK2VwAyEA%s | base64 -d > key.der; echo %s | base64 -d > sig; { echo quorate report %s; grep -a '^{"quorate_report"' "$F"; } > text; `+
		`openssl pkeyutl -verify -pubin -keyform DER -inkey key.der -rawin -in text -sigfile sig`, g.PublicKey, g.Sig, g.Version)
}

const (
	jsonBegin = "{\"report\":\n"
	dataBegin = "<script type=\"application/json\" id=\"report\">\n"
)

// JSON returns the file. The report has a line of its own, so that grep finds it; encoding/json has left no < in it.
func (s *Signed) JSON() []byte {
	signatures, _ := json.Marshal(s.Signatures) // texts
	return fmt.Appendf(nil, "%s%s\n,\"signatures\":%s}\n", jsonBegin, s.Report, signatures)
}

// trailer returns the end of the HTML file: the signatures and the embedded JSON. The signed hash cannot
// cover the signatures, so these bytes are fixed by [Format] and contain no prose.
func (s *Signed) trailer() []byte {
	var out []byte
	for _, g := range s.Signatures {
		text := fmt.Sprintf("# %s %s %s %s\n%s", g.Witness, g.Version, g.KeyID, g.PublicKey, g.OpenSSLCommand())
		out = fmt.Appendf(out, "<pre>%s</pre>\n", escape.HTML(text))
	}
	return fmt.Appendf(out, "%s%s</script>\n</body></html>\n", dataBegin, s.JSON())
}

// SniffLen is how many bytes [Is] needs.
const SniffLen = 64

// LooksLikeReport says whether a file that begins so is meant as a report.
func LooksLikeReport(start []byte) bool {
	start = bytes.TrimLeft(start, "{ \t\r\n")
	return bytes.HasPrefix(start, []byte(`"report"`)) || bytes.HasPrefix(start, []byte("<"))
}

// TrustedKey is a key that the reader trusts.
type TrustedKey struct {
	Witness      string
	RetiredIndex uint64 // log index at which it was retired; 0 = in use
}

// Verification is what [Verify] finds.
type Verification struct {
	Title          string    `json:"title,omitempty"`
	WitnessCluster string    `json:"witness_cluster,omitempty"`
	Head           AuditHead `json:"head,omitzero"`
	Error          string    `json:"error,omitempty"` // what was changed
	SignedBy       []string  `json:"signed"`          // witnesses whose signature holds, by a trusted key
	UnknownKeys    []string  `json:"unknown"`         // ids of other keys whose signature holds, retired ones too
}

// IsValid says whether nothing was changed, two witnesses vouch for it, and no stranger: anybody can add his signature.
func (p *Verification) IsValid() bool {
	return p.Error == "" && len(p.SignedBy) >= 2 && len(p.UnknownKeys) == 0
}

// Verify checks a report, as HTML or as JSON. trusted has the keys of witnesses by their public part. The error is for a
// format that this version does not know.
func Verify(file []byte, trusted map[string]TrustedKey) (*Verification, error) {
	p, data, page := &Verification{SignedBy: []string{}, UnknownKeys: []string{}}, file, bytes.HasPrefix(file, []byte("<"))
	bad := func(format string, args ...any) (*Verification, error) {
		p.Error = fmt.Sprintf(format, args...)
		return p, nil
	}
	if page {
		_, data, _ = bytes.Cut(file, []byte(dataBegin))
		data, _, _ = bytes.Cut(data, []byte("</script>"))
	}
	var s Signed
	var r Report
	if json.Unmarshal(data, &s) != nil || json.Unmarshal(s.Report, &r) != nil || r.Format < 1 {
		return bad("the file does not contain a readable report")
	}
	if !bytes.Equal(data, s.JSON()) || bytes.ContainsAny(s.Report, "\n<") {
		return bad("the report's JSON has been modified or reformatted. Use the original file")
	}
	if r.Format > FormatVersion {
		return nil, fmt.Errorf("the report has format %d, but this version supports only format %d. Use the witnessctl version that matches the report", r.Format, FormatVersion)
	}
	for _, g := range s.Signatures {
		key, known := trusted[g.PublicKey]
		switch name := key.Witness; {
		case !textutil.IsValidName(g.Witness):
			return bad("a signature in the report names %.64q, which is not a valid witness name", g.Witness)
		case !g.covers(s.Report):
			return bad("the signature of witness %.64q does not match the report", g.Witness)
		case !known || key.RetiredIndex != 0 && r.Head.Index > key.RetiredIndex:
			p.UnknownKeys = append(p.UnknownKeys, g.KeyID)
		case name != g.Witness:
			return bad("key %s belongs to witness %s, not to %.64q", g.KeyID, name, g.Witness)
		case !slices.Contains(p.SignedBy, name):
			p.SignedBy = append(p.SignedBy, name)
		}
	}
	if page {
		body, ok := bytes.CutSuffix(file, s.trailer())
		if !ok || hexDigest(body) != r.HTMLHash {
			return bad("the HTML page does not match the signed data, so the file was modified after it was signed")
		}
	}
	p.Title, p.WitnessCluster, p.Head = r.Title(), r.WitnessCluster, r.Head
	return p, nil
}
