package dnsfailover

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/miekg/dns"
)

// UpdateConfig says who may write records by RFC 2136. The zero value refuses everybody.
type UpdateConfig struct {
	// Keys sign updates (RFC 8945); without a signature nobody writes.
	Keys []TSIGKey
	// Write makes a change and returns the log index from which on it is answered. It
	// returns ErrZoneChanged if Change.BaseIndex is not the present view any more, ErrRefused if
	// somebody else has the say over a record, and any other error if the change is not
	// made for now.
	Write func(ctx context.Context, c Update) (index uint64, err error)
	// OnRefused is told of an update with a right signature that was not made; nil = nobody.
	OnRefused func(key, zone, client, why string)
}

// Update is what somebody wants to write into a zone. Its prerequisites are met in the view
// at Base.
type Update struct {
	Zone      string
	BaseIndex uint64
	KeyName   string   // name of the key
	Records   []dns.RR // of the update section, RFC 2136 section 2.5
}

// The answers of Updates.Write.
var (
	ErrZoneChanged = errors.New("the zone changed while the update was being processed")
	ErrRefused     = errors.New("refused")
)

const (
	updateTime  = 5 * time.Second // for all of an update
	updateTries = 20
	maxUpdates  = 32 // at a time
)

// isUpdate says whether a message is a dynamic update, and not a reply to one.
func isUpdate(msg []byte) bool {
	return len(msg) >= headerSize && msg[2]&0x80 == 0 && binary.BigEndian.Uint16(msg[2:])>>shiftOpc&maskOpcode == dns.OpcodeUpdate
}

// update answers a dynamic update. It waits for the log.
func (s *Server) update(msg []byte, client netip.Addr, via transport) []byte {
	count := func(rcode int) { s.metrics.count(result{qtype: "update", rcode: rcode}, via) }
	req := new(dns.Msg)
	if req.Unpack(msg) != nil || len(req.Question) != 1 || req.Question[0].Qtype != dns.TypeSOA {
		count(dns.RcodeFormatError)
		out, _ := headerOnly(msg, dns.RcodeFormatError, dns.OpcodeUpdate<<shiftOpc)
		return out
	}
	sig := s.writers.signatureOf(msg)
	if sig != nil && sig.fault != 0 {
		s.cfg.OnDenied("", "invalid TSIG signature", client.String())
		count(dns.RcodeNotAuth)
		out, _ := sig.refuse(msg)
		return out
	}
	reply := new(dns.Msg)
	reply.Id, reply.Response, reply.Opcode, reply.Question = req.Id, true, dns.OpcodeUpdate, req.Question
	if sig == nil {
		s.cfg.OnDenied("", "update refused", client.String())
		reply.Rcode = dns.RcodeRefused
		count(reply.Rcode)
		out, err := reply.Pack()
		if err != nil {
			return nil
		}
		return out
	}
	var why error
	reply.Rcode = dns.RcodeServerFailure // after which a client tries again
	if s.admit(sig.key.Name, client, via) {
		reply.Rcode, why = s.write(req, sig.key.Name)
	}
	if reply.Rcode == dns.RcodeRefused {
		s.cfg.OnDenied(sig.key.Name, "update refused", client.String())
	}
	if why != nil && s.cfg.Updates.OnRefused != nil && reply.Rcode == dns.RcodeRefused {
		s.cfg.Updates.OnRefused(sig.key.Name, req.Question[0].Name, client.String(), why.Error())
	}
	if why != nil && s.warnings.Allow(sig.key.Name) {
		s.cfg.Log.Warn("dynamic DNS update was not applied", "zone", req.Question[0].Name, "key", sig.key.Name, "client", client, "rcode", dns.RcodeToString[reply.Rcode], "err", why)
	}
	count(reply.Rcode)
	out, err := sig.sign(reply)
	if err != nil {
		return nil
	}
	return out
}

// write checks the prerequisites and makes the change, until no other change comes between.
func (s *Server) write(req *dns.Msg, by string) (rcode int, why error) {
	ctx, cancel := context.WithTimeout(context.Background(), updateTime)
	defer cancel()
	zone := fqdn(req.Question[0].Name)
	for range updateTries {
		p := s.current.Load()
		if p == nil || s.cfg.Source.QuorumContactAge() > staleNotice {
			return dns.RcodeServerFailure, errors.New("this witness has no contact with a quorum")
		}
		z := p.ix.zones[zone]
		if z == nil {
			return dns.RcodeNotAuth, fmt.Errorf("zone %s does not exist", zone)
		}
		if rcode := z.prerequisites(req.Answer); rcode != dns.RcodeSuccess {
			return rcode, nil // an answer, not a failure
		}
		if rcode := z.prescan(req.Ns); rcode != dns.RcodeSuccess {
			return rcode, errors.New("the request contains a record change that is not valid according to RFC 2136")
		}
		index, err := s.cfg.Updates.Write(ctx, Update{Zone: zone, BaseIndex: p.ix.view.Index, KeyName: by, Records: req.Ns})
		switch {
		case errors.Is(err, ErrZoneChanged):
			s.await(ctx, p.ix.view.Index+1)
			continue
		case errors.Is(err, ErrRefused):
			return dns.RcodeRefused, err
		case err != nil:
			return dns.RcodeServerFailure, err
		}
		s.await(ctx, index) // who writes and then asks here shall see it
		return dns.RcodeSuccess, nil
	}
	return dns.RcodeServerFailure, ErrZoneChanged
}

// await waits until answers come from a view at index or later, or until ctx ends. Only follow
// publishes views, so that an old one can never take the place of a newer one.
func (s *Server) await(ctx context.Context, index uint64) {
	look := time.NewTicker(2 * time.Millisecond)
	defer look.Stop()
	for {
		if p := s.current.Load(); p != nil && p.ix.view.Index >= index {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-look.C:
		}
	}
}

// prerequisites checks the conditions of an update, RFC 2136 section 3.2.
func (z *zoneIndex) prerequisites(rrs []dns.RR) int {
	want := map[setKey][]dns.RR{}
	for _, rr := range rrs {
		h := rr.Header()
		name := fqdn(h.Name)
		if h.Ttl != 0 {
			return dns.RcodeFormatError
		}
		if !within(name, z.apex) {
			return dns.RcodeNotZone
		}
		used, has := z.present(name, h.Rrtype)
		switch {
		case h.Class == dns.ClassINET:
			want[setKey{name, h.Rrtype}] = append(want[setKey{name, h.Rrtype}], rr)
		case h.Rdlength != 0 || h.Class != dns.ClassANY && h.Class != dns.ClassNONE:
			return dns.RcodeFormatError
		case h.Rrtype == dns.TypeANY && h.Class == dns.ClassANY && !used:
			return dns.RcodeNameError
		case h.Rrtype == dns.TypeANY && h.Class == dns.ClassNONE && used:
			return dns.RcodeYXDomain
		case h.Rrtype == dns.TypeANY:
		case h.Class == dns.ClassANY && len(has) == 0:
			return dns.RcodeNXRrset
		case h.Class == dns.ClassNONE && len(has) > 0:
			return dns.RcodeYXRrset
		}
	}
	for key, rrs := range want {
		_, has := z.present(key.name, key.typ)
		if !sameRecords(has, rrs) {
			return dns.RcodeNXRrset
		}
	}
	return dns.RcodeSuccess
}

// present returns whether a name has records, and those of one type.
func (z *zoneIndex) present(name string, typ uint16) (used bool, rrs []dns.RR) {
	n := z.node(name)
	if n == nil {
		return false, nil
	}
	for _, s := range n.sets {
		found := s.rrs
		if len(found) == 0 && s.whenEmpty == PolicyFixed {
			found = s.fallback
		}
		used = used || len(found) > 0
		if s.typ == typ {
			rrs = found
		}
	}
	return used, rrs
}

func sameRecords(a, b []dns.RR) bool {
	lacks := func(rrs, others []dns.RR) bool {
		return slices.ContainsFunc(others, func(rr dns.RR) bool { return !containsData(rrs, rr) })
	}
	return !lacks(a, b) && !lacks(b, a)
}

// containsData looks for a record with the same owner, type and data; class and TTL of an
// update say something else.
func containsData(rrs []dns.RR, rr dns.RR) bool {
	return slices.ContainsFunc(rrs, func(o dns.RR) bool {
		x, y := dns.Copy(o), dns.Copy(rr)
		x.Header().Class, y.Header().Class = dns.ClassINET, dns.ClassINET
		return dns.IsDuplicate(x, y)
	})
}

// prescan refuses an update as a whole if a part of it makes no sense, RFC 2136 section 3.4.1.
func (z *zoneIndex) prescan(rrs []dns.RR) int {
	for _, rr := range rrs {
		h := rr.Header()
		odd := h.Rrtype == 0 || h.Rrtype == dns.TypeOPT || h.Rrtype >= 128 && h.Rrtype <= 255
		switch {
		case !within(fqdn(h.Name), z.apex):
			return dns.RcodeNotZone
		case h.Class == dns.ClassINET && !odd && h.Rdlength > 0:
		case h.Class == dns.ClassANY && h.Ttl == 0 && h.Rdlength == 0 && (!odd || h.Rrtype == dns.TypeANY):
		case h.Class == dns.ClassNONE && h.Ttl == 0 && !odd:
		default:
			return dns.RcodeFormatError
		}
	}
	return dns.RcodeSuccess
}
