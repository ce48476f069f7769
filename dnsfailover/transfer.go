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

// TransferConfig says which secondaries may take whole zones (AXFR, RFC 5936; IXFR, RFC
// 1995), and who is told of changes (NOTIFY, RFC 1996). The zero value refuses all.
type TransferConfig struct {
	// Keys may transfer. If there are any, an unsigned request is refused.
	Keys []TSIGKey
	// Allow are the networks from which zones may be transferred; with Keys it may
	// be empty for any, without Keys it must name the secondaries.
	Allow []netip.Prefix
	// Notify are the secondaries that are told of each change.
	Notify []Secondary
}

// Secondary is another name server for our zones.
type Secondary struct {
	Addr netip.AddrPort
	Key  string // of Transfer.Keys, to sign the NOTIFY with; may be empty
}

func (t *TransferConfig) on() bool { return len(t.Keys) > 0 || len(t.Allow) > 0 }

// Validate returns every fault of t, joined, or nil.
func (t *TransferConfig) Validate() error {
	_, err := t.keyring()
	return err
}

func (t *TransferConfig) keyring() (keyring, error) {
	ring, err := newKeyring(t.Keys)
	faults := []error{err}
	for i, n := range t.Notify {
		if !n.Addr.IsValid() {
			faults = append(faults, fmt.Errorf("secondary %d has no address", i+1))
		}
		if n.Key != "" && ring[fqdn(n.Key)].Name == "" {
			faults = append(faults, fmt.Errorf("cannot sign NOTIFY to %s because the TSIG key %q is not configured", n.Addr, n.Key))
		}
	}
	if len(t.Notify) > 0 && !t.on() {
		faults = append(faults, errors.New("NOTIFY is configured, but no secondary is allowed to transfer zones. Set `dns.transfer.keys` or `dns.transfer.allow`"))
	}
	return ring, errors.Join(faults...)
}

// may says whether a client with this signature may take zones.
func (t *TransferConfig) may(client netip.Addr, sig *signature) bool {
	if !t.on() || sig == nil && len(t.Keys) > 0 {
		return false
	}
	if len(t.Allow) == 0 {
		return true
	}
	client = plain(client)
	return slices.ContainsFunc(t.Allow, func(p netip.Prefix) bool { return p.Contains(client) })
}

// transferMax is the size at which a message of a transfer is closed: well below
// the limit of 65535 bytes, and few enough messages for large zones.
const transferMax = 16 << 10

// transferQuery returns the request if msg asks for a zone transfer.
func transferQuery(msg []byte) *dns.Msg {
	if len(msg) < headerSize || msg[2]>>3&maskOpcode != dns.OpcodeQuery || !complete(msg) {
		return nil
	}
	typ := binary.BigEndian.Uint16(msg[skipName(msg, headerSize):])
	if typ != dns.TypeAXFR && typ != dns.TypeIXFR {
		return nil
	}
	m := new(dns.Msg)
	if m.Unpack(msg) != nil || len(m.Question) != 1 || m.Question[0].Qclass != dns.ClassINET {
		return nil
	}
	return m
}

// transfer answers an AXFR or IXFR over TCP or TLS (RFC 9103) by calling write for each message.
func (s *Server) transfer(req *dns.Msg, msg []byte, client netip.AddrPort, via transport, write func([]byte) error) error {
	q := req.Question[0]
	count := func(rcode int) { s.metrics.count(result{qtype: queryType(q.Qtype), rcode: rcode}, via) }
	sig := s.keys.signatureOf(msg)
	if sig != nil && sig.fault != 0 {
		s.cfg.OnDenied("", "invalid TSIG signature", client.String())
		out, res := sig.refuse(msg)
		s.metrics.count(res, via)
		return write(out)
	}
	refuse := func(rcode int) error {
		count(rcode)
		reply := new(dns.Msg).SetRcode(req, rcode)
		return s.send(reply, sig, write)
	}
	p := s.current.Load()
	var z *zoneIndex
	if p != nil {
		z = p.ix.zones[fqdn(q.Name)]
	}
	switch {
	case !s.cfg.Transfer.may(client.Addr(), sig):
		s.cfg.OnDenied("", "transfer refused", client.String())
		reply, _ := s.handle(msg, via, client.Addr(), s.clock()) // says so as to any other query
		return write(reply)
	case p == nil, !s.admit("", client.Addr(), via):
		return refuse(dns.RcodeServerFailure)
	case z == nil:
		return refuse(dns.RcodeNotAuth)
	case s.cfg.Source.QuorumContactAge() > staleNotice:
		return refuse(dns.RcodeServerFailure) // a secondary must not spread what may be old
	}
	s.lobby.Identify(client.String(), "")
	count(dns.RcodeSuccess)
	return s.stream(req, z, p.histories[z.apex], sig, write)
}

// stream sends a zone, or what has changed in it.
func (s *Server) stream(req *dns.Msg, z *zoneIndex, h *history, sig *signature, write func([]byte) error) error {
	soa := z.soa()
	rrs := z.transferred() // each is sent as it is made: a large zone takes seconds to sign
	if has, asks := knownSerial(req); asks {
		if has == soa.Serial {
			rrs = slices.Values([]dns.RR{})
		} else if changes, ok := h.since(has); ok && longer(rrs, len(changes)+1) {
			rrs = slices.Values(append([]dns.RR{soa}, changes...))
		}
	}
	var answer []dns.RR
	size, question := 0, req.Question
	flush := func() error {
		reply := new(dns.Msg).SetReply(req)
		reply.Authoritative, reply.Compress, reply.RecursionDesired = true, true, false
		reply.Question, reply.Answer = question, answer
		size, question, answer = 0, nil, nil
		return s.send(reply, sig, write)
	}
	add := func(rr dns.RR) (err error) {
		if size > 0 && size+dns.Len(rr) >= transferMax {
			err = flush()
		}
		size, answer = size+dns.Len(rr), append(answer, rr)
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

// longer says whether there are more than n records.
func longer(rrs iter.Seq[dns.RR], n int) bool {
	for range rrs {
		if n--; n < 0 {
			return true
		}
	}
	return false
}

// knownSerial returns the serial that an IXFR client has, RFC 1995 section 3.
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

func (s *Server) send(reply *dns.Msg, sig *signature, write func([]byte) error) error {
	out, err := sig.sign(reply)
	if err != nil {
		return err
	}
	return write(out)
}
