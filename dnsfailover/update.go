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

// UpdateConfig configures which clients may write records with dynamic updates (RFC 2136). The zero
// value refuses all updates.
type UpdateConfig struct {
	// Keys are the TSIG keys (RFC 8945) that may sign updates. Unsigned updates are always refused.
	Keys []TSIGKey
	// Write applies an update, and returns the Raft log index from which the change is served. It
	// returns ErrZoneChanged if Update.BaseIndex is no longer the current view, and ErrRefused if
	// the update may not change a record. Any other error means that the update cannot be applied
	// at the moment.
	Write func(ctx context.Context, c Update) (index uint64, err error)
	// OnRefused is called for a correctly signed update that was refused. It may be nil.
	OnRefused func(key, zone, client, why string)
}

// Update is a client's request to change the records of a zone. Its prerequisites are met in the
// view at BaseIndex.
type Update struct {
	Zone      string
	BaseIndex uint64
	KeyName   string   // KeyName is the name of the TSIG key that signed the update.
	Records   []dns.RR // Records is the update section (RFC 2136 section 2.5).
}

// UpdateConfig.Write returns these errors.
var (
	ErrZoneChanged = errors.New("the zone changed while the update was being processed")
	ErrRefused     = errors.New("refused")
)

const (
	updateTimeout = 5 * time.Second // This timeout covers all attempts of one update.
	updateTries   = 20
	maxUpdates    = 32 // This many UDP updates may be in progress at once.
)

// isUpdate reports whether msg is a dynamic update request, and not a reply to one.
func isUpdate(msg []byte) bool {
	if len(msg) < headerSize {
		return false
	}
	isRequest := msg[2]&0x80 == 0
	opcode := binary.BigEndian.Uint16(msg[2:]) >> shiftOpc & maskOpcode
	return isRequest && opcode == dns.OpcodeUpdate
}

// answerUpdate authenticates and applies a dynamic update. It returns the encoded reply, or nil if
// that cannot be encoded. Only updates with a valid TSIG signature are applied, subject to the
// key's rate limit. The call blocks until the Raft log has the change.
func (s *Server) answerUpdate(msg []byte, client netip.Addr, via transport) ([]byte, queryResult) {
	count := func(rcode int) queryResult {
		res := queryResult{qtype: "update", rcode: rcode}
		s.metrics.countResult(res, via)
		return res
	}
	req := new(dns.Msg)
	if req.Unpack(msg) != nil || len(req.Question) != 1 || req.Question[0].Qtype != dns.TypeSOA {
		out, _ := headerOnly(msg, dns.RcodeFormatError, dns.OpcodeUpdate<<shiftOpc)
		return out, count(dns.RcodeFormatError)
	}
	sig := s.updateKeys.verifyTSIG(msg)
	if sig != nil && sig.errCode != 0 {
		s.cfg.OnDenied("", "invalid TSIG signature", client.String())
		out, res := sig.buildRefusal(msg, via)
		return out, count(res.rcode)
	}
	reply := new(dns.Msg)
	reply.Id = req.Id
	reply.Response = true
	reply.Opcode = dns.OpcodeUpdate
	reply.Question = req.Question
	if sig == nil {
		s.cfg.OnDenied("", "update refused", client.String())
		reply.Rcode = dns.RcodeRefused
		res := count(reply.Rcode)
		out, err := reply.Pack()
		if err != nil {
			return nil, res
		}
		return out, res
	}
	var reason error
	reply.Rcode = dns.RcodeServerFailure // A rate-limited client gets SERVFAIL, which makes it retry.
	if s.admitRequest(sig.key.Name, client, via) {
		reply.Rcode, reason = s.commitUpdate(req, sig.key.Name)
	}
	if reply.Rcode == dns.RcodeRefused {
		s.cfg.OnDenied(sig.key.Name, "update refused", client.String())
	}
	if reason != nil && s.cfg.Updates.OnRefused != nil && reply.Rcode == dns.RcodeRefused {
		s.cfg.Updates.OnRefused(sig.key.Name, req.Question[0].Name, client.String(), reason.Error())
	}
	if reason != nil && s.warningLimiter.Allow(sig.key.Name) {
		s.cfg.Log.Warn("dynamic DNS update was not applied", "zone", req.Question[0].Name, "key", sig.key.Name,
			"client", client, "rcode", dns.RcodeToString[reply.Rcode], "err", reason)
	}
	res := count(reply.Rcode)
	res.verified = true // A valid signature exempts the client from the response rate limit.
	out, err := sig.packSigned(reply)
	if err != nil {
		return nil, res
	}
	return out, res
}

// commitUpdate checks the update's prerequisites against the current view, and writes the change.
// If the zone changes in between, it retries with the newer view. It returns the response code and,
// for a failure, the reason. A witness without quorum contact writes nothing, because its view may
// be outdated.
func (s *Server) commitUpdate(req *dns.Msg, keyName string) (rcode int, reason error) {
	ctx, cancel := context.WithTimeout(context.Background(), updateTimeout)
	defer cancel()
	zone := fqdn(req.Question[0].Name)
	for range updateTries {
		current := s.current.Load()
		if current == nil || s.cfg.Source.QuorumContactAge() > staleThreshold {
			return dns.RcodeServerFailure, errors.New("this witness cannot reach a majority of the witnesses")
		}
		z := current.ix.zones[zone]
		if z == nil {
			return dns.RcodeNotAuth, fmt.Errorf("zone %s does not exist", zone)
		}
		if rcode := z.checkPrerequisites(req.Answer); rcode != dns.RcodeSuccess {
			return rcode, nil // An unmet prerequisite is a normal answer, not a failure.
		}
		if rcode := z.prescanUpdate(req.Ns); rcode != dns.RcodeSuccess {
			return rcode, errors.New("the request contains a record change that is not valid according to RFC 2136")
		}
		index, err := s.cfg.Updates.Write(ctx, Update{
			Zone:      zone,
			BaseIndex: current.ix.view.Index,
			KeyName:   keyName,
			Records:   req.Ns,
		})
		switch {
		case errors.Is(err, ErrZoneChanged):
			s.waitForIndex(ctx, current.ix.view.Index+1)
			continue
		case errors.Is(err, ErrRefused):
			return dns.RcodeRefused, err
		case err != nil:
			return dns.RcodeServerFailure, err
		}
		s.waitForIndex(ctx, index) // A client that queries this server next must see its change.
		return dns.RcodeSuccess, nil
	}
	return dns.RcodeServerFailure, ErrZoneChanged
}

// waitForIndex waits until the served view is at index or later, or until ctx is done. It polls
// instead of publishing a view itself. Only followSource publishes, so that an old view can never
// replace a newer one.
func (s *Server) waitForIndex(ctx context.Context, index uint64) {
	ticker := time.NewTicker(2 * time.Millisecond)
	defer ticker.Stop()
	for {
		if p := s.current.Load(); p != nil && p.ix.view.Index >= index {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// checkPrerequisites checks the prerequisite section of an update (RFC 2136 section 3.2), and
// returns the response code. Class IN requires a set with exactly the given records. Class ANY
// requires that the set exists, and class NONE that it does not. With type ANY, those two classes
// apply to the whole name.
func (z *zoneIndex) checkPrerequisites(rrs []dns.RR) int {
	want := map[setKey][]dns.RR{}
	for _, rr := range rrs {
		header := rr.Header()
		name := fqdn(header.Name)
		if header.Ttl != 0 {
			return dns.RcodeFormatError
		}
		if !isWithin(name, z.apex) {
			return dns.RcodeNotZone
		}
		used, existing := z.existingRecords(name, header.Rrtype)
		switch {
		case header.Class == dns.ClassINET:
			want[setKey{name, header.Rrtype}] = append(want[setKey{name, header.Rrtype}], rr)
		case header.Rdlength != 0 || header.Class != dns.ClassANY && header.Class != dns.ClassNONE:
			return dns.RcodeFormatError
		case header.Rrtype == dns.TypeANY && header.Class == dns.ClassANY && !used:
			return dns.RcodeNameError
		case header.Rrtype == dns.TypeANY && header.Class == dns.ClassNONE && used:
			return dns.RcodeYXDomain
		case header.Rrtype == dns.TypeANY:
		case header.Class == dns.ClassANY && len(existing) == 0:
			return dns.RcodeNXRrset
		case header.Class == dns.ClassNONE && len(existing) > 0:
			return dns.RcodeYXRrset
		}
	}
	for key, rrs := range want {
		_, existing := z.existingRecords(key.name, key.typ)
		if !sameRecords(existing, rrs) {
			return dns.RcodeNXRrset
		}
	}
	return dns.RcodeSuccess
}

// existingRecords returns whether name has any records, and its records of type typ. If a set is
// empty and has the policy PolicyFixed, queries are answered with its configured fallback records,
// so those count as its records.
func (z *zoneIndex) existingRecords(name string, typ uint16) (used bool, rrs []dns.RR) {
	n := z.nodeByName(name)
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

// sameRecords reports whether a and b contain the same records, ignoring order, class and TTL.
func sameRecords(a, b []dns.RR) bool {
	lacks := func(rrs, others []dns.RR) bool {
		return slices.ContainsFunc(others, func(rr dns.RR) bool { return !containsData(rrs, rr) })
	}
	return !lacks(a, b) && !lacks(b, a)
}

// containsData reports whether rrs has a record with the same owner, type and data as rr. It
// ignores class and TTL, because they have a different meaning in an update.
func containsData(rrs []dns.RR, rr dns.RR) bool {
	return slices.ContainsFunc(rrs, func(o dns.RR) bool {
		x, y := dns.Copy(o), dns.Copy(rr)
		x.Header().Class, y.Header().Class = dns.ClassINET, dns.ClassINET
		return dns.IsDuplicate(x, y)
	})
}

// isWellFormedChange reports whether a record of the update section is a valid addition or
// deletion. The class selects the operation (RFC 2136 section 2.5).
func isWellFormedChange(header *dns.RR_Header) bool {
	isDataType := !isMetaType(header.Rrtype)
	switch header.Class {
	case dns.ClassINET: // Add a record.
		return isDataType && header.Rdlength > 0
	case dns.ClassANY: // Delete one set, or all sets of a name.
		isDeletableType := isDataType || header.Rrtype == dns.TypeANY
		return header.Ttl == 0 && header.Rdlength == 0 && isDeletableType
	case dns.ClassNONE: // Delete one record.
		return header.Ttl == 0 && isDataType
	}
	return false
}

// prescanUpdate validates the update section before anything is applied (RFC 2136 section 3.4.1),
// and returns the response code. One malformed record, or one outside the zone, rejects the whole
// update.
func (z *zoneIndex) prescanUpdate(rrs []dns.RR) int {
	for _, rr := range rrs {
		header := rr.Header()
		if !isWithin(fqdn(header.Name), z.apex) {
			return dns.RcodeNotZone
		}
		if !isWellFormedChange(header) {
			return dns.RcodeFormatError
		}
	}
	return dns.RcodeSuccess
}
