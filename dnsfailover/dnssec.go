package dnsfailover

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/miekg/dns"
)

// SigningKey is a DNSSEC key of a zone. All witnesses have the same keys and sign for
// themselves: the signatures are deterministic (Ed25519, and ECDSA by RFC 6979), so
// that all of them serve the same bytes for the same state and day.
type SigningKey struct {
	// Private is the text of a private key file as BIND, Knot and ldns write it, of
	// algorithm 13 (ECDSAP256SHA256) or 15 (ED25519).
	Private string
	// SEP marks a key that the parent's DS record names: a key signing key, or the one
	// key for all (CSK).
	SEP bool
	// PublishOnly keys are in the DNSKEY set without signing: one that comes or goes in
	// a roll-over (RFC 7583).
	PublishOnly bool
	// OmitCDS keys sign, and are left out of the CDS and CDNSKEY records: their DS record
	// does not belong into the parent zone yet, or any more.
	OmitCDS bool
	// DeleteDS keys sign, and the CDS and CDNSKEY records ask the parent zone to delete all DS
	// records (RFC 8078 section 4), unless another key is named.
	DeleteDS bool
}

// How long signatures are valid, counted from the begin of the day of Zone.SignedAt, so
// that changes of one day share their signatures. Inception lies before that for clocks
// that are slow. Whoever makes views moves SignedAt on long before SignatureValidity is over.
const (
	SignatureValidity = 14 * 24 * time.Hour

	signPeriod   = 24 * time.Hour
	signBackdate = 6 * time.Hour
)

// zoneSigner signs the sets of one zone.
type zoneSigner struct {
	apex    string
	keys    []loadedKey
	period  uint32 // begin of the signing period, Unix seconds
	dnskeys []dns.RR
}

type loadedKey struct {
	SigningKey
	record *dns.DNSKEY
	signer crypto.Signer
	tag    uint16
}

// deterministic signs without a source of randomness.
type deterministic struct{ crypto.Signer }

// Sign implements crypto.Signer. With a nil source ECDSA signs by RFC 6979.
func (d deterministic) Sign(_ io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	return d.Signer.Sign(nil, digest, opts)
}

// load reads a key for a zone.
func (k SigningKey) load(apex string, ttl uint32) (loadedKey, error) {
	record := &dns.DNSKEY{
		Hdr:   dns.RR_Header{Name: apex, Rrtype: dns.TypeDNSKEY, Class: dns.ClassINET, Ttl: ttl},
		Flags: dns.ZONE, Protocol: 3,
	}
	if k.SEP {
		record.Flags |= dns.SEP
	}
	algorithm, raw, err := parsePrivateKey(k.Private)
	if err != nil {
		return loadedKey{}, err
	}
	record.Algorithm = algorithm
	var public []byte
	var signer crypto.Signer
	switch {
	case algorithm == dns.ECDSAP256SHA256:
		private, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), raw)
		if err != nil {
			return loadedKey{}, fmt.Errorf("the key is not a valid P-256 key: %w", err)
		}
		point, err := private.PublicKey.Bytes()
		if err != nil {
			return loadedKey{}, fmt.Errorf("the key is not a valid P-256 key: %w", err)
		}
		public, signer = point[1:], private // RFC 6605 section 4: without the leading byte
	case algorithm == dns.ED25519 && len(raw) == ed25519.SeedSize:
		private := ed25519.NewKeyFromSeed(raw)
		public, signer = private.Public().(ed25519.PublicKey), private
	default:
		return loadedKey{}, errors.New("the key must use algorithm 13 (ECDSAP256SHA256) or 15 (ED25519)")
	}
	record.PublicKey = base64.StdEncoding.EncodeToString(public)
	return loadedKey{SigningKey: k, record: record, signer: deterministic{signer}, tag: record.KeyTag()}, nil
}

// parsePrivateKey reads a private key file of BIND's format v1.
func parsePrivateKey(text string) (algorithm uint8, key []byte, err error) {
	fields := map[string]string{}
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(line, ":"); ok {
			fields[name] = strings.TrimSpace(value)
		}
	}
	if !strings.HasPrefix(fields["Private-key-format"], "v1.") {
		return 0, nil, errors.New("the file is not a DNSSEC private key file. The line `Private-key-format: v1.x` is missing")
	}
	number, _, _ := strings.Cut(fields["Algorithm"], " ")
	n, err := strconv.ParseUint(number, 10, 8)
	if err != nil {
		return 0, nil, fmt.Errorf("the Algorithm field of the key (%q) is not a number", fields["Algorithm"])
	}
	if key, err = base64.StdEncoding.DecodeString(fields["PrivateKey"]); err != nil {
		return 0, nil, errors.New("the PrivateKey field of the key is not valid base64") // without the key in the message
	}
	return uint8(n), key, nil
}

// NewSigningKey makes a key of algorithm 13 for a zone.
func NewSigningKey(zone string, sep bool) (SigningKey, error) {
	record := &dns.DNSKEY{Hdr: dns.RR_Header{Name: fqdn(zone)}, Flags: dns.ZONE, Protocol: 3, Algorithm: dns.ECDSAP256SHA256}
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return SigningKey{}, err
	}
	return SigningKey{Private: record.PrivateKeyString(private), SEP: sep}, nil
}

// DS returns the DS record (SHA-256) that the parent zone needs for a key.
func (k SigningKey) DS(zone string) (string, error) {
	loaded, err := k.load(fqdn(zone), DefaultNSTTL)
	if err != nil {
		return "", err
	}
	ds := loaded.record.ToDS(dns.SHA256)
	if ds == nil {
		return "", fmt.Errorf("%q is not a valid zone name", zone)
	}
	return ds.String(), nil
}

// MatchesDS says whether a DS record of the parent zone names a key, by SHA-256 or SHA-384: others do
// not count for everybody who validates (RFC 8624 section 3.3).
func (k SigningKey) MatchesDS(ds *dns.DS) bool {
	loaded, err := k.load(dns.CanonicalName(ds.Hdr.Name), DefaultNSTTL)
	if err != nil || ds.DigestType != dns.SHA256 && ds.DigestType != dns.SHA384 {
		return false
	}
	own := loaded.record.ToDS(ds.DigestType)
	return own != nil && own.KeyTag == ds.KeyTag && own.Algorithm == ds.Algorithm && strings.EqualFold(own.Digest, ds.Digest)
}

// newZoneSigner loads the keys of a zone; nil if it has none.
func newZoneSigner(z *Zone) (*zoneSigner, error) {
	if len(z.Keys) == 0 {
		return nil, nil
	}
	zs := &zoneSigner{apex: fqdn(z.Name), period: uint32(z.SignedAt.Truncate(signPeriod).Unix())}
	var faults []error
	sep := false
	for i, k := range z.Keys {
		loaded, err := k.load(zs.apex, z.NSTTL)
		if err != nil {
			faults = append(faults, fmt.Errorf("zone %s: cannot load DNSSEC key number %d: %w", zs.apex, i+1, err))
			continue
		}
		zs.keys = append(zs.keys, loaded)
		zs.dnskeys = append(zs.dnskeys, loaded.record)
		sep = sep || k.SEP && !k.PublishOnly
	}
	if len(faults) == 0 && !sep {
		faults = append(faults, fmt.Errorf("zone %s has no active key-signing key. "+
			"In witnessd.yaml, set `ksk: true` on one key in `dns.keys`. That key must not be `publish_only`", zs.apex))
	}
	if len(faults) > 0 {
		return nil, errors.Join(faults...)
	}
	return zs, nil
}

// signers returns the keys that sign a type: key signing keys sign the keys, zone
// signing keys all else; without zone signing keys one key does it all.
func (zs *zoneSigner) signers(typ uint16) []*loadedKey {
	var sep, zone []*loadedKey
	for i := range zs.keys {
		switch k := &zs.keys[i]; {
		case k.PublishOnly:
		case k.SEP:
			sep = append(sep, k)
		default:
			zone = append(zone, k)
		}
	}
	if typ == dns.TypeDNSKEY || typ == dns.TypeCDS || typ == dns.TypeCDNSKEY || len(zone) == 0 {
		return sep
	}
	return zone
}

// keySets returns the DNSKEY, CDS and CDNSKEY sets of the apex (RFC 7344, 8078).
func (zs *zoneSigner) keySets(ttl uint32) []*set {
	var cds, cdnskey []dns.RR
	ending := false
	for i := range zs.keys {
		k := &zs.keys[i]
		ending = ending || k.DeleteDS
		if k.SEP && !k.PublishOnly && !k.OmitCDS && !k.DeleteDS {
			cds = append(cds, k.record.ToDS(dns.SHA256).ToCDS())
			cdnskey = append(cdnskey, k.record.ToCDNSKEY())
		}
	}
	if ending && len(cds) == 0 {
		cds = []dns.RR{&dns.CDS{DS: dns.DS{Hdr: dns.RR_Header{Name: zs.apex, Rrtype: dns.TypeCDS, Class: dns.ClassINET}, Digest: "00"}}}
		cdnskey = []dns.RR{&dns.CDNSKEY{DNSKEY: dns.DNSKEY{Hdr: dns.RR_Header{Name: zs.apex, Rrtype: dns.TypeCDNSKEY, Class: dns.ClassINET}, Protocol: 3, PublicKey: "AA=="}}}
	}
	for _, rr := range slices.Concat(cds, cdnskey) {
		rr.Header().Ttl = ttl
	}
	sets := []*set{staticSet(zs.dnskeys...)}
	if len(cds) > 0 {
		sets = append(sets, staticSet(cds...), staticSet(cdnskey...))
	}
	return sets
}

// sign returns the signatures of a set: those that the same keys gave to earlier records, if these are the same.
func (zs *zoneSigner) sign(rrs, earlier, sigs []dns.RR) ([]dns.RR, error) {
	if len(sigs) > 0 && identical(rrs, earlier) {
		return sigs, nil
	}
	if len(rrs) == 0 {
		return nil, nil
	}
	var out []dns.RR
	for _, k := range zs.signers(rrs[0].Header().Rrtype) {
		sig, err := zs.signWith(k, rrs)
		if err != nil {
			return nil, fmt.Errorf("zone %s: cannot sign %s %s: %w", zs.apex, rrs[0].Header().Name, typeName(rrs[0].Header().Rrtype), err)
		}
		out = append(out, sig)
	}
	return out, nil
}

func (zs *zoneSigner) signWith(k *loadedKey, rrs []dns.RR) (*dns.RRSIG, error) {
	sig := &dns.RRSIG{
		Hdr:       dns.RR_Header{Ttl: rrs[0].Header().Ttl},
		Algorithm: k.record.Algorithm, KeyTag: k.tag, SignerName: zs.apex,
		Inception:  zs.period - uint32(signBackdate/time.Second),
		Expiration: zs.period + uint32(SignatureValidity/time.Second),
	}
	return sig, sig.Sign(k.signer, rrs)
}

// signSet signs all that a set may be answered with. before is what it was under the same signer, or nil.
func (zs *zoneSigner) signSet(s, before *set) (err error) {
	if before == nil {
		before = &set{rules: &noRules}
	}
	s.sigs, err = zs.sign(s.rrs, before.rrs, before.sigs)
	if len(s.fallback) > 0 && err == nil {
		s.fallbackSigs, err = zs.sign(s.fallback, before.fallback, before.fallbackSigs)
	}
	for i := 0; i < len(s.variants) && err == nil; i++ {
		var was variant
		if i < len(before.variants) {
			was = before.variants[i]
		}
		s.variants[i].sigs, err = zs.sign(s.variants[i].rrs, was.rrs, was.sigs)
	}
	s.broken = s.broken || err != nil
	return err
}

// signsAlike says whether the same records get the same signatures and denials in two versions of a zone.
func signsAlike(a, b *Zone) bool {
	return slices.Equal(a.Keys, b.Keys) && a.NSTTL == b.NSTTL && a.denialTTL() == b.denialTTL() &&
		a.SignedAt.Truncate(signPeriod).Equal(b.SignedAt.Truncate(signPeriod))
}
