package dnsfailover

import (
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/miekg/dns"
)

// TSIGKey is a secret that this server shares with a secondary or an update client (RFC 8945). The
// field names are also the names of settings in a witness's configuration.
type TSIGKey struct {
	Name      string // Name is a domain name.
	Algorithm string // Algorithm is hmac-sha256 (the default), hmac-sha224, hmac-sha384 or hmac-sha512.
	Secret    string // Secret is at least 16 bytes, encoded in base64.
}

// tsigAlgorithms are the accepted algorithms. RFC 8945 section 6 still requires implementations to
// support HMAC-SHA1, but new keys do not need it.
var tsigAlgorithms = []string{dns.HmacSHA224, dns.HmacSHA256, dns.HmacSHA384, dns.HmacSHA512}

// keyring holds keys by canonical name.
type keyring map[string]TSIGKey

// newKeyring normalizes and validates keys. It returns a keyring with all of them, including
// invalid ones, and their errors joined.
func newKeyring(keys []TSIGKey) (keyring, error) {
	ring := keyring{}
	var errs []error
	for _, k := range keys {
		k.Name, k.Algorithm = fqdn(k.Name), fqdn(k.Algorithm)
		if k.Algorithm == "." {
			k.Algorithm = dns.HmacSHA256
		}
		secret, err := base64.StdEncoding.DecodeString(k.Secret)
		switch {
		case checkName(k.Name, false) != nil:
			errs = append(errs, fmt.Errorf("TSIG key %q has an invalid name: %w", k.Name, checkName(k.Name, false)))
		case !slices.Contains(tsigAlgorithms, k.Algorithm):
			errs = append(errs, fmt.Errorf(
				"TSIG key %s: algorithm %q is not supported. Use hmac-sha224, hmac-sha256, hmac-sha384 or hmac-sha512",
				k.Name, k.Algorithm,
			))
		case err != nil || len(secret) < 16:
			errs = append(errs, fmt.Errorf("TSIG key %s: the secret must be at least 16 bytes, encoded in base64. "+
				"Generate one with `tsig-keygen` or `keymgr -t`", k.Name))
		case ring[k.Name].Name != "":
			errs = append(errs, fmt.Errorf("TSIG key %q is configured twice", k.Name))
		}
		ring[k.Name] = k
	}
	return ring, errors.Join(errs...)
}

// tsigSession holds the result of verifying one query's TSIG signature, and the state for signing
// the replies to it.
type tsigSession struct {
	key     TSIGKey
	mac     string // mac is the MAC of the query, and later that of the previous reply.
	errCode uint16 // errCode is the TSIG error, or 0 if the signature is valid.
	// first is true until the first reply has been signed.
	first bool
	query *dns.TSIG
}

// verifyTSIG verifies the TSIG signature of a message against the keyring. It returns nil if the
// message is unsigned, cannot be parsed, or is a response. Otherwise the caller must check errCode,
// which reports a malformed TSIG record, an unknown key, a wrong time or a wrong signature.
func (ring keyring) verifyTSIG(msg []byte) *tsigSession {
	// Bytes 10 and 11 of the header count the additional records, and a TSIG signature is one of
	// those.
	if len(msg) < headerSize || msg[10] == 0 && msg[11] == 0 {
		return nil
	}
	var m dns.Msg
	if m.Unpack(msg) != nil {
		return nil // The message will be answered with FORMERR.
	}
	i := slices.IndexFunc(m.Extra, func(rr dns.RR) bool { return rr.Header().Rrtype == dns.TypeTSIG })
	// A response must be dropped. Two servers that refused responses would answer each other forever.
	if i < 0 || m.Response {
		return nil
	}
	if isLast := i == len(m.Extra)-1; !isLast || !isCompleteTSIG(m.IsTsig()) {
		return &tsigSession{errCode: dns.RcodeFormatError}
	}
	t := m.IsTsig()
	sig := &tsigSession{query: t, mac: t.MAC, first: true}
	key, known := ring[fqdn(t.Hdr.Name)]
	if !known || fqdn(t.Algorithm) != key.Algorithm {
		sig.errCode = dns.RcodeBadKey
		return sig
	}
	sig.key = key
	switch err := dns.TsigVerify(slices.Clone(msg), key.Secret, "", false); {
	case errors.Is(err, dns.ErrTime):
		sig.errCode = dns.RcodeBadTime
	case err != nil:
		sig.errCode = dns.RcodeBadSig
	}
	return sig
}

// isCompleteTSIG reports whether a parsed TSIG record had all its fields. miekg/dns v1.1.73 accepts
// a record that ends after any field, and leaves the other fields empty.
func isCompleteTSIG(t *dns.TSIG) bool {
	hasOtherData := len(t.OtherData) == 2*int(t.OtherLen) // OtherData is in hexadecimal.
	return hasOtherData && int(t.Hdr.Rdlength) == dns.Len(t)-dns.Len(&t.Hdr)
}

// maxSize returns the maximum size in bytes of a reply's TSIG record (RFC 8945 section 4.2), or 0
// if sig is nil. The sum consists of two names, the fixed fields, the largest MAC, and the time in
// a BADTIME reply.
func (sig *tsigSession) maxSize() int {
	if sig == nil {
		return 0
	}
	return len(sig.query.Hdr.Name) + len(sig.query.Algorithm) + 2 + 26 + 64 + 6
}

// packSigned appends a TSIG record to reply and encodes it. If sig is nil, it encodes the reply
// without one. Each signature covers the previous MAC, so the replies of one transfer form a chain.
func (sig *tsigSession) packSigned(reply *dns.Msg) ([]byte, error) {
	if sig == nil {
		return reply.Pack()
	}
	t := &dns.TSIG{
		Hdr:       dns.RR_Header{Name: sig.query.Hdr.Name, Rrtype: dns.TypeTSIG, Class: dns.ClassANY},
		Algorithm: sig.query.Algorithm, TimeSigned: uint64(time.Now().Unix()), Fudge: 300,
		OrigId: reply.Id, Error: sig.errCode,
	}
	if sig.errCode == dns.RcodeBadTime { // The reply reports the server's time (RFC 8945 section 5.2.3).
		t.OtherLen, t.OtherData = 6, fmt.Sprintf("%012x", t.TimeSigned)
		t.TimeSigned = sig.query.TimeSigned
	}
	reply.Extra = append(reply.Extra, t)
	// These error replies are unsigned (RFC 8945 section 5.3.2). They are packed directly, because
	// miekg/dns would omit the time.
	if sig.errCode == dns.RcodeBadKey || sig.errCode == dns.RcodeBadSig {
		return reply.Pack()
	}
	out, mac, err := dns.TsigGenerate(reply, sig.key.Secret, sig.mac, !sig.first)
	sig.mac, sig.first = mac, false
	return out, err
}

// buildRefusal returns the reply to a message with an invalid signature. That is NOTAUTH, or FORMERR
// if the message or its TSIG record is malformed (RFC 8945 section 5.2).
func (sig *tsigSession) buildRefusal(msg []byte, via transport) ([]byte, queryResult) {
	var m dns.Msg
	if m.Unpack(msg) != nil || !isCompleteQuery(msg) || sig.errCode == dns.RcodeFormatError {
		return headerOnly(msg, dns.RcodeFormatError, uint16(m.Opcode)<<shiftOpc)
	}
	reply := new(dns.Msg)
	reply.Id = m.Id
	reply.Response = true
	reply.Opcode = m.Opcode
	reply.Rcode = dns.RcodeNotAuth
	reply.Question = m.Question
	res := queryResult{qtype: queryType(m.Question[0].Qtype), rcode: dns.RcodeNotAuth}
	out, err := sig.packSigned(reply)
	if err != nil {
		return headerOnly(msg, dns.RcodeServerFailure, uint16(m.Opcode)<<shiftOpc)
	}
	if via == transportUDP && len(out) > dns.MinMsgSize { // The reply repeats three names of the query.
		return headerOnly(msg, dns.RcodeNotAuth, uint16(m.Opcode)<<shiftOpc|bitTC)
	}
	return out, res
}

// signBytes returns a signed version of a reply that is already encoded.
func (sig *tsigSession) signBytes(packed []byte) ([]byte, error) {
	var m dns.Msg
	if err := m.Unpack(packed); err != nil {
		return nil, err
	}
	m.Compress = true
	return sig.packSigned(&m)
}
