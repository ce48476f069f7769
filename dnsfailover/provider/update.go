package provider

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/libdns/libdns"
	"github.com/miekg/dns"
)

// rfc2136 is the Provider for a name server that accepts DNS UPDATE (RFC 2136), signed with a TSIG
// key (RFC 8945). The old records are the prerequisites of an update, so the update fails if
// another writer has changed them first.
type rfc2136 struct {
	server, key, secret, algorithm string
	dial                           Dial
}

func openRFC2136(o *options) Provider {
	u := &rfc2136{
		server: o.takeRequired("server", "the ip:port of a name server that accepts dynamic updates"), dial: o.dial,
		key:       dns.CanonicalName(o.takeRequired("key", "the name of the TSIG key")),
		secret:    o.takeRequired("secret", "the secret of the TSIG key, in base64"),
		algorithm: dns.CanonicalName(o.takeOptional("algorithm", dns.HmacSHA256)),
	}
	if _, err := netip.ParseAddrPort(u.server); err != nil && u.server != "" {
		o.addError("server: %q is not of the form ip:port", u.server)
	}
	return u
}

// exchangeSigned signs the messages with the TSIG key, sends them one after another over a single
// TCP connection, and returns the replies in the same order.
func (u *rfc2136) exchangeSigned(ctx context.Context, messages ...*dns.Msg) ([]*dns.Msg, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	conn, err := u.dial(ctx, "tcp", u.server)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	secrets := map[string]string{u.key: u.secret}
	client := &dns.Client{Net: "tcp", TsigSecret: secrets}
	var out []*dns.Msg
	for _, m := range messages {
		m.SetTsig(u.key, u.algorithm, 300, time.Now().Unix())
		// Each message needs a new dns.Conn. A reused one would sign the message as a continuation
		// of the previous message.
		reply, _, err := client.ExchangeWithConnContext(ctx, m, &dns.Conn{Conn: conn, TsigSecret: secrets})
		if err != nil {
			return nil, fmt.Errorf("the request to name server %s failed: %w", u.server, u.explainTSIGError(reply, err))
		}
		out = append(out, reply)
	}
	return out, nil
}

// explainTSIGError returns the reason why the server rejected a TSIG signature, or err if the reply
// gives no such reason. The error of the DNS client only says that the reply is not signed
// correctly.
func (u *rfc2136) explainTSIGError(reply *dns.Msg, err error) error {
	if reply == nil || reply.IsTsig() == nil {
		return err
	}
	switch reply.IsTsig().Error {
	case dns.RcodeBadKey:
		return fmt.Errorf("the name server does not know the TSIG key %s with the algorithm %s", u.key, u.algorithm)
	case dns.RcodeBadSig:
		return fmt.Errorf("the name server and this witness have different secrets for the TSIG key %s", u.key)
	case dns.RcodeBadTime:
		return errors.New("TSIG authentication failed. The clocks of the name server and this witness differ by " +
			"more than five minutes. Synchronize the clocks")
	}
	return err
}

// GetRecords implements Provider.
func (u *rfc2136) GetRecords(ctx context.Context, zone string, names ...string) ([]libdns.Record, error) {
	var questions []*dns.Msg
	for _, name := range names {
		for _, typ := range []uint16{dns.TypeA, dns.TypeAAAA, dns.TypeTXT} {
			questions = append(questions, new(dns.Msg).SetQuestion(absoluteName(name, zone)+".", typ))
		}
	}
	replies, err := u.exchangeSigned(ctx, questions...)
	if err != nil {
		return nil, err
	}
	var out []libdns.Record
	for i, reply := range replies {
		if reply.Rcode != dns.RcodeSuccess && reply.Rcode != dns.RcodeNameError {
			return nil, fmt.Errorf("cannot read the current records, because name server %s returned %s",
				u.server, dns.RcodeToString[reply.Rcode])
		}
		for _, rr := range reply.Answer {
			head, question := rr.Header(), questions[i].Question[0]
			hasWantedType := head.Rrtype == question.Qtype || head.Rrtype == dns.TypeCNAME
			if !strings.EqualFold(head.Name, question.Name) || !hasWantedType {
				continue // The record belongs to the target of a CNAME.
			}
			value := strings.TrimPrefix(rr.String(), head.String())
			name := relativeName(head.Name, zone)
			out = append(out, parseRecord(name, dns.TypeToString[head.Rrtype], value, int(head.Ttl), nil))
		}
	}
	return out, nil
}

// ReplaceRecords implements Provider. It sends one update, whose prerequisites are that each old
// record set still has exactly its old values, and that each set that is only in next does not
// exist yet.
func (u *rfc2136) ReplaceRecords(ctx context.Context, zone string, old, next []libdns.Record) error {
	m := new(dns.Msg).SetUpdate(zone + ".")
	oldSets, nextSets := groupIntoRRsets(old), groupIntoRRsets(next)
	for _, s := range oldSets {
		rrs, err := s.toRRs(zone, 0)
		if err != nil {
			return err
		}
		m.Used(rrs)
		m.RemoveRRset(rrs[:1])
	}
	for _, s := range nextSets {
		rrs, err := s.toRRs(zone, ttlSeconds(s.ttl, defaultTTL))
		if err != nil {
			return err
		}
		if !containsRRset(oldSets, s) {
			m.RRsetNotUsed(rrs[:1])
		}
		m.Insert(rrs)
	}
	replies, err := u.exchangeSigned(ctx, m)
	switch {
	case err != nil:
		return err
	case replies[0].Rcode != dns.RcodeSuccess:
		return fmt.Errorf("%w: name server %s responded to the update with %s",
			ErrRefused, u.server, dns.RcodeToString[replies[0].Rcode])
	}
	return nil
}

// toRRs converts the set to resource records of miekg/dns, with a TTL in seconds.
func (s *rrset) toRRs(zone string, ttl int) ([]dns.RR, error) {
	var out []dns.RR
	for _, value := range s.values {
		line := fmt.Sprintf("%s. %d IN %s %s", absoluteName(s.name, zone), ttl, s.typ, quoteIfTXT(s.typ, value))
		rr, err := dns.NewRR(line)
		if err != nil {
			return nil, err
		}
		out = append(out, rr)
	}
	return out, nil
}
