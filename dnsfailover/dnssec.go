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

// SigningKey is a DNSSEC key of a zone. All witnesses have the same keys, and each signs the zone
// itself. The signatures are deterministic (Ed25519, and ECDSA according to RFC 6979), so all
// witnesses serve the same bytes for the same state and day.
type SigningKey struct {
	// Private is the text of a private key file as BIND, Knot and ldns write it, of
	// algorithm 13 (ECDSAP256SHA256) or 15 (ED25519).
	Private string
	// SEP marks a key that the parent's DS record refers to: a key-signing key, or a combined
	// signing key (CSK).
	SEP bool
	// PublishOnly puts the key into the DNSKEY set without signing with it. It is for a key that is
	// being introduced or retired in a rollover (RFC 7583).
	PublishOnly bool
	// OmitCDS leaves a key that signs out of the CDS and CDNSKEY records, because its DS record
	// does not belong in the parent zone yet, or no longer does.
	OmitCDS bool
	// DeleteDS makes the CDS and CDNSKEY records ask the parent zone to delete all DS records (RFC
	// 8078 section 4), unless those records list another key. The key still signs.
	DeleteDS bool
}

// SignatureValidity is how long signatures are valid. It is counted from the start of the day
// (signPeriod) of Zone.SignedAt, so that all views of one day share their signatures. The inception
// time is signBackdate earlier, to allow for slow clocks. The code that builds views must advance
// SignedAt long before SignatureValidity has passed.
const (
	SignatureValidity = 14 * 24 * time.Hour

	signPeriod   = 24 * time.Hour
	signBackdate = 6 * time.Hour
)

// zoneSigner signs the sets of one zone.
type zoneSigner struct {
	apex    string
	keys    []loadedKey
	period  uint32 // period is the start of the signing period, in Unix seconds.
	dnskeys []dns.RR
}

// loadedKey is a parsed SigningKey, with its DNSKEY record and key tag.
type loadedKey struct {
	SigningKey
	record *dns.DNSKEY
	signer crypto.Signer
	tag    uint16
}

// deterministicSigner signs without a source of randomness, so that all witnesses produce the same
// signatures.
type deterministicSigner struct{ crypto.Signer }

// Sign implements crypto.Signer. It passes a nil source of randomness, which makes ECDSA sign
// according to RFC 6979.
func (d deterministicSigner) Sign(_ io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	return d.Signer.Sign(nil, digest, opts)
}

// loadKey parses the private key, and derives its DNSKEY record for the zone apex with the given
// TTL. It returns an error if the key is malformed or its algorithm is not supported.
func (k SigningKey) loadKey(apex string, ttl uint32) (loadedKey, error) {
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
		public, signer = point[1:], private // RFC 6605 section 4 omits the leading byte of the point.
	case algorithm == dns.ED25519 && len(raw) == ed25519.SeedSize:
		private := ed25519.NewKeyFromSeed(raw)
		public, signer = private.Public().(ed25519.PublicKey), private
	default:
		return loadedKey{}, errors.New("the key must use algorithm 13 (ECDSAP256SHA256) or 15 (ED25519)")
	}
	record.PublicKey = base64.StdEncoding.EncodeToString(public)
	return loadedKey{SigningKey: k, record: record, signer: deterministicSigner{signer}, tag: record.KeyTag()}, nil
}

// parsePrivateKey returns the algorithm number and the raw key from a private key file in BIND's
// format v1.
func parsePrivateKey(text string) (algorithm uint8, key []byte, err error) {
	fields := map[string]string{}
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(line, ":"); ok {
			fields[name] = strings.TrimSpace(value)
		}
	}
	if !strings.HasPrefix(fields["Private-key-format"], "v1.") {
		return 0, nil, errors.New("the file is not a DNSSEC private key file. " +
			"The line `Private-key-format: v1.x` is missing")
	}
	number, _, _ := strings.Cut(fields["Algorithm"], " ")
	n, err := strconv.ParseUint(number, 10, 8)
	if err != nil {
		return 0, nil, fmt.Errorf("the Algorithm field of the key (%q) is not a number", fields["Algorithm"])
	}
	if key, err = base64.StdEncoding.DecodeString(fields["PrivateKey"]); err != nil {
		// The message must not reveal the key.
		return 0, nil, errors.New("the PrivateKey field of the key is not valid base64")
	}
	return uint8(n), key, nil
}

// NewSigningKey generates a key of algorithm 13 (ECDSAP256SHA256) for a zone. If sep is true, the
// key is a key-signing key.
func NewSigningKey(zone string, sep bool) (SigningKey, error) {
	record := &dns.DNSKEY{
		Hdr:       dns.RR_Header{Name: fqdn(zone)},
		Flags:     dns.ZONE,
		Protocol:  3,
		Algorithm: dns.ECDSAP256SHA256,
	}
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return SigningKey{}, err
	}
	return SigningKey{Private: record.PrivateKeyString(private), SEP: sep}, nil
}

// DS returns the DS record (SHA-256) that the parent zone needs for a key.
func (k SigningKey) DS(zone string) (string, error) {
	loaded, err := k.loadKey(fqdn(zone), DefaultNSTTL)
	if err != nil {
		return "", err
	}
	ds := loaded.record.ToDS(dns.SHA256)
	if ds == nil {
		return "", fmt.Errorf("%q is not a valid zone name", zone)
	}
	return ds.String(), nil
}

// MatchesDS reports whether a DS record of the parent zone refers to this key. Only SHA-256 and
// SHA-384 digests match, because not every validator accepts the others (RFC 8624 section 3.3).
// The witnesses activate a new key-signing key when they find such a record in the parent zone,
// unless an operator has already activated the key.
func (k SigningKey) MatchesDS(ds *dns.DS) bool {
	loaded, err := k.loadKey(dns.CanonicalName(ds.Hdr.Name), DefaultNSTTL)
	if err != nil || ds.DigestType != dns.SHA256 && ds.DigestType != dns.SHA384 {
		return false
	}
	own := loaded.record.ToDS(ds.DigestType)
	if own == nil {
		return false
	}
	return own.KeyTag == ds.KeyTag && own.Algorithm == ds.Algorithm && strings.EqualFold(own.Digest, ds.Digest)
}

// newZoneSigner loads the keys of a zone. It returns nil and no error if the zone has no keys. It
// returns an error if a key cannot be loaded, or if no key-signing key is active.
func newZoneSigner(z *Zone) (*zoneSigner, error) {
	if len(z.Keys) == 0 {
		return nil, nil
	}
	zs := &zoneSigner{apex: fqdn(z.Name), period: uint32(z.SignedAt.Truncate(signPeriod).Unix())}
	var errs []error
	sep := false
	for i, k := range z.Keys {
		loaded, err := k.loadKey(zs.apex, z.NSTTL)
		if err != nil {
			errs = append(errs,
				fmt.Errorf("cannot load DNSSEC key %d of %d: %w", i+1, len(z.Keys), err))
			continue
		}
		zs.keys = append(zs.keys, loaded)
		zs.dnskeys = append(zs.dnskeys, loaded.record)
		sep = sep || k.SEP && !k.PublishOnly
	}
	if len(errs) == 0 && !sep {
		errs = append(errs, errors.New("the zone has no active key-signing key. In witnessd.yaml, one key under "+
			"`dns.keys` must have `ksk: true` and must not have `publish_only`"))
	}
	if len(errs) > 0 {
		return nil, errors.Join(errs...)
	}
	return zs, nil
}

// keysForType returns the keys that sign records of a type. Key-signing keys sign the key sets, and
// zone-signing keys sign everything else. If there is no zone-signing key, the key-signing keys
// sign all types.
func (zs *zoneSigner) keysForType(typ uint16) []*loadedKey {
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
	isKeySet := typ == dns.TypeDNSKEY || typ == dns.TypeCDS || typ == dns.TypeCDNSKEY
	if isKeySet || len(zone) == 0 {
		return sep
	}
	return zone
}

// keySets returns the DNSKEY, CDS and CDNSKEY sets of the apex. CDS and CDNSKEY tell the parent
// zone which DS records to publish (RFC 7344), or to delete all of them (RFC 8078).
func (zs *zoneSigner) keySets(ttl uint32) []*recordSet {
	var cds, cdnskey []dns.RR
	wantsDeletion := false
	for i := range zs.keys {
		k := &zs.keys[i]
		wantsDeletion = wantsDeletion || k.DeleteDS
		isActiveKSK := k.SEP && !k.PublishOnly
		if isActiveKSK && !k.OmitCDS && !k.DeleteDS {
			cds = append(cds, k.record.ToDS(dns.SHA256).ToCDS())
			cdnskey = append(cdnskey, k.record.ToCDNSKEY())
		}
	}
	if wantsDeletion && len(cds) == 0 {
		cds = []dns.RR{
			&dns.CDS{
				DS: dns.DS{Hdr: dns.RR_Header{Name: zs.apex, Rrtype: dns.TypeCDS, Class: dns.ClassINET}, Digest: "00"},
			},
		}
		cdnskey = []dns.RR{
			&dns.CDNSKEY{
				DNSKEY: dns.DNSKEY{
					Hdr:       dns.RR_Header{Name: zs.apex, Rrtype: dns.TypeCDNSKEY, Class: dns.ClassINET},
					Protocol:  3,
					PublicKey: "AA==",
				},
			},
		}
	}
	for _, rr := range slices.Concat(cds, cdnskey) {
		rr.Header().Ttl = ttl
	}
	sets := []*recordSet{staticSet(zs.dnskeys...)}
	if len(cds) > 0 {
		sets = append(sets, staticSet(cds...), staticSet(cdnskey...))
	}
	return sets
}

// signRecords returns the signatures of the record set rrs. If rrs is identical to earlier, it
// reuses sigs, which are the signatures that the same keys made for earlier.
func (zs *zoneSigner) signRecords(rrs, earlier, sigs []dns.RR) ([]dns.RR, error) {
	if len(sigs) > 0 && areIdentical(rrs, earlier) {
		return sigs, nil
	}
	if len(rrs) == 0 {
		return nil, nil
	}
	var out []dns.RR
	for _, k := range zs.keysForType(rrs[0].Header().Rrtype) {
		sig, err := zs.signWith(k, rrs)
		if err != nil {
			header := rrs[0].Header()
			return nil, fmt.Errorf("zone %s: cannot sign %s %s: %w", zs.apex, header.Name, typeName(header.Rrtype), err)
		}
		out = append(out, sig)
	}
	return out, nil
}

// signWith signs rrs with one key. The validity of the signature depends only on the signing
// period.
func (zs *zoneSigner) signWith(k *loadedKey, rrs []dns.RR) (*dns.RRSIG, error) {
	sig := &dns.RRSIG{
		Hdr:       dns.RR_Header{Ttl: rrs[0].Header().Ttl},
		Algorithm: k.record.Algorithm, KeyTag: k.tag, SignerName: zs.apex,
		Inception:  zs.period - uint32(signBackdate/time.Second),
		Expiration: zs.period + uint32(SignatureValidity/time.Second),
	}
	return sig, sig.Sign(k.signer, rrs)
}

// signSet signs everything that can be answered from s: its records, its fallback (the records for
// the policy "fixed") and its variants (the records that particular clients get instead). It reuses
// signatures from before, which is the previous version of the set under the same signer, or nil.
// After an error, s is marked as broken and is answered with SERVFAIL.
func (zs *zoneSigner) signSet(s, before *recordSet) (err error) {
	if before == nil {
		before = &recordSet{answerRules: &noRules}
	}
	s.sigs, err = zs.signRecords(s.rrs, before.rrs, before.sigs)
	if len(s.fallback) > 0 && err == nil {
		s.fallbackSigs, err = zs.signRecords(s.fallback, before.fallback, before.fallbackSigs)
	}
	for i := 0; i < len(s.variants) && err == nil; i++ {
		var was variant
		if i < len(before.variants) {
			was = before.variants[i]
		}
		s.variants[i].sigs, err = zs.signRecords(s.variants[i].rrs, was.rrs, was.sigs)
	}
	s.broken = s.broken || err != nil
	return err
}

// signIdentically reports whether the same records get the same signatures and NSEC records in two
// versions of a zone.
func signIdentically(a, b *Zone) bool {
	sameTTLs := a.NSTTL == b.NSTTL && a.denialTTL() == b.denialTTL()
	samePeriod := a.SignedAt.Truncate(signPeriod).Equal(b.SignedAt.Truncate(signPeriod))
	return slices.Equal(a.Keys, b.Keys) && sameTTLs && samePeriod
}
