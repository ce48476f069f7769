package dnsfailover

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"net/netip"
	"slices"

	"github.com/miekg/dns"
)

// TransferConfig configures which secondaries may transfer zones (AXFR, RFC 5936, and IXFR, RFC
// 1995), and which are notified of changes (NOTIFY, RFC 1996). The zero value refuses all
// transfers.
type TransferConfig struct {
	// Keys are the TSIG keys that may transfer zones. If there are any, unsigned requests are
	// refused.
	Keys []TSIGKey
	// Allow lists the networks from which zones may be transferred. With Keys, an empty list allows
	// any network. Without Keys, the list must include the secondaries.
	Allow []netip.Prefix
	// Notify lists the secondaries that are notified of each change.
	Notify []Secondary
}

// Secondary is another name server that serves copies of the zones.
type Secondary struct {
	Addr netip.AddrPort
	Key  string // Key names the key in TransferConfig.Keys that signs NOTIFY. It may be empty.
}

func (t *TransferConfig) isEnabled() bool { return len(t.Keys) > 0 || len(t.Allow) > 0 }

// Validate returns all errors of the configuration, joined, or nil.
func (t *TransferConfig) Validate() error {
	_, err := t.buildKeyring()
	return err
}

// buildKeyring returns the transfer keys by name, and all errors of the configuration, including
// those of the NOTIFY settings.
func (t *TransferConfig) buildKeyring() (keyring, error) {
	ring, err := newKeyring(t.Keys)
	errs := []error{err}
	for i, n := range t.Notify {
		if !n.Addr.IsValid() {
			errs = append(errs, fmt.Errorf("secondary DNS server number %d in the list has no address", i+1))
		}
		if n.Key != "" && ring[fqdn(n.Key)].Name == "" {
			errs = append(errs,
				fmt.Errorf("cannot sign NOTIFY to %s because the TSIG key %q is not configured", n.Addr, n.Key))
		}
	}
	if len(t.Notify) > 0 && !t.isEnabled() {
		errs = append(errs, errors.New("secondary DNS servers are configured to receive NOTIFY, but none is allowed "+
			"to transfer the zones. Set `dns.transfer.keys` or `dns.transfer.allow`"))
	}
	return ring, errors.Join(errs...)
}

// allowsClient reports whether client may transfer zones. Transfers must be enabled, the request
// must be signed if keys are configured, and the address must be in Allow unless that is empty. The
// argument sig is nil for an unsigned request. The caller must have rejected an invalid signature.
func (t *TransferConfig) allowsClient(client netip.Addr, sig *tsigSession) bool {
	if !t.isEnabled() || sig == nil && len(t.Keys) > 0 {
		return false
	}
	if len(t.Allow) == 0 {
		return true
	}
	client = normalizeAddr(client)
	return slices.ContainsFunc(t.Allow, func(p netip.Prefix) bool { return p.Contains(client) })
}

// transferMax is the size in bytes at which a transfer starts a new message. It is well below the
// limit of 65535, and still keeps the number of messages low for large zones.
const transferMax = 16 << 10

// parseTransferQuery returns the parsed message if msg is a well-formed AXFR or IXFR query of class
// IN, and nil otherwise.
func parseTransferQuery(msg []byte) *dns.Msg {
	if len(msg) < headerSize || msg[2]>>3&maskOpcode != dns.OpcodeQuery || !isCompleteQuery(msg) {
		return nil
	}
	typ := binary.BigEndian.Uint16(msg[skipName(msg, headerSize):])
	if typ != dns.TypeAXFR && typ != dns.TypeIXFR {
		return nil
	}
	m := new(dns.Msg)
	if m.Unpack(msg) != nil || m.Response {
		return nil
	}
	if len(m.Question) != 1 || m.Question[0].Qclass != dns.ClassINET {
		return nil
	}
	return m
}

// serveTransfer answers an AXFR or IXFR request over TCP or TLS (RFC 9103), and calls write for
// each message. The argument msg is req in wire format. It sends an error reply if the client is
// not authorized or exceeds its rate limit, if the zone is unknown, or if the witness has no quorum
// contact. It returns an error only if a reply cannot be sent.
func (s *Server) serveTransfer(
	req *dns.Msg, msg []byte, client netip.AddrPort, via transport, write func([]byte) error,
) error {
	q := req.Question[0]
	count := func(rcode int) { s.metrics.countResult(queryResult{qtype: queryType(q.Qtype), rcode: rcode}, via) }
	sig := s.transferKeys.verifyTSIG(msg)
	if sig != nil && sig.errCode != 0 {
		s.cfg.OnDenied("", "invalid TSIG signature", client.String())
		out, res := sig.buildRefusal(msg, via)
		s.metrics.countResult(res, via)
		return write(out)
	}
	refuse := func(rcode int) error {
		count(rcode)
		reply := new(dns.Msg).SetRcode(req, rcode)
		return s.signAndSend(reply, sig, write)
	}
	current := s.current.Load()
	var z *zoneIndex
	if current != nil {
		z = current.ix.zones[fqdn(q.Name)]
	}
	switch {
	case !s.cfg.Transfer.allowsClient(client.Addr(), sig):
		s.cfg.OnDenied("", "transfer refused", client.String())
		// The normal query path refuses the transfer.
		reply, _ := s.answerSlow(msg, via, client.Addr(), s.readClock())
		return write(reply)
	case current == nil, !s.admitRequest("", client.Addr(), via):
		return refuse(dns.RcodeServerFailure)
	case z == nil:
		return refuse(dns.RcodeNotAuth)
	case s.cfg.Source.QuorumContactAge() > staleThreshold:
		return refuse(dns.RcodeServerFailure) // A secondary must not spread data that may be outdated.
	}
	// Move the connection into the limiter's pool of authenticated connections, so that a flood of
	// ordinary connections cannot evict it during the transfer.
	s.connLimiter.Identify(client.String(), "")
	count(dns.RcodeSuccess)
	return s.streamZone(req, z, current.histories[z.apex], sig, write)
}

// streamZone sends a zone in messages of about transferMax bytes, ending with the SOA record. An
// IXFR client that is up to date gets only that record. Other IXFR clients get the changes since
// their serial, if h has them and they are shorter than the whole zone.
func (s *Server) streamZone(req *dns.Msg, z *zoneIndex, h *history, sig *tsigSession, write func([]byte) error) error {
	soa := z.soaRecord()
	// Records are sent as they are built, because signing a large zone takes seconds.
	rrs := z.transferRecords()
	if clientSerial, isIncremental := knownSerial(req); isIncremental {
		if clientSerial == soa.Serial {
			rrs = slices.Values([]dns.RR{})
		} else if changes, ok := h.changesSince(clientSerial); ok && hasMoreThan(rrs, len(changes)+1) {
			rrs = slices.Values(append([]dns.RR{soa}, changes...))
		}
	}
	var answer []dns.RR
	size, question := 0, req.Question
	flush := func() error {
		reply := new(dns.Msg).SetReply(req)
		reply.Authoritative = true
		reply.Compress = true
		reply.RecursionDesired = false
		reply.Question = question
		reply.Answer = answer
		size = 0
		question = nil // Only the first message repeats the question.
		answer = nil
		return s.signAndSend(reply, sig, write)
	}
	add := func(rr dns.RR) (err error) {
		if size > 0 && size+dns.Len(rr) >= transferMax {
			err = flush()
		}
		size += dns.Len(rr)
		answer = append(answer, rr)
		return err
	}
	for rr := range rrs {
		if err := add(rr); err != nil {
			return err
		}
	}
	if err := add(soa); err != nil {
		return err
	}
	return flush()
}

// hasMoreThan reports whether rrs yields more than n records. It stops iterating as soon as it
// knows.
func hasMoreThan(rrs iter.Seq[dns.RR], n int) bool {
	for range rrs {
		if n--; n < 0 {
			return true
		}
	}
	return false
}

// knownSerial returns the serial that an IXFR client already has (RFC 1995 section 3). The result
// ok is false for AXFR, or if the request has no SOA record.
func knownSerial(req *dns.Msg) (serial uint32, ok bool) {
	if req.Question[0].Qtype != dns.TypeIXFR {
		return 0, false
	}
	for _, rr := range req.Ns {
		if soa, is := rr.(*dns.SOA); is {
			return soa.Serial, true
		}
	}
	return 0, false
}

// signAndSend encodes reply, signs it unless sig is nil, and passes it to write.
func (s *Server) signAndSend(reply *dns.Msg, sig *tsigSession, write func([]byte) error) error {
	out, err := sig.packSigned(reply)
	if err != nil {
		return err
	}
	return write(out)
}
