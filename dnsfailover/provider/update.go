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

// updates speaks to a name server by DNS UPDATE (RFC 2136), signed with a TSIG key (RFC 8945). The
// conditions of an update are the old records, so that it fails when another writer was faster.
type updates struct {
	server, key, secret, algorithm string
	dial                           Dial
}

func openUpdates(o *options) Provider {
	u := &updates{
		server: o.need("server", "the ip:port of a name server that accepts dynamic updates"), dial: o.dial,
		key:       dns.CanonicalName(o.need("key", "the name of the TSIG key")),
		secret:    o.need("secret", "the secret of the TSIG key, in base64"),
		algorithm: dns.CanonicalName(o.may("algorithm", dns.HmacSHA256)),
	}
	if _, err := netip.ParseAddrPort(u.server); err != nil && u.server != "" {
		o.fault("server: %q is not of the form ip:port", u.server)
	}
	return u
}

// converse sends questions over one connection.
func (u *updates) converse(ctx context.Context, questions ...*dns.Msg) ([]*dns.Msg, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	plain, err := u.dial(ctx, "tcp", u.server)
	if err != nil {
		return nil, err
	}
	defer func() { _ = plain.Close() }()
	secrets := map[string]string{u.key: u.secret}
	client := &dns.Client{Net: "tcp", TsigSecret: secrets}
	var out []*dns.Msg
	for _, m := range questions {
		m.SetTsig(u.key, u.algorithm, 300, time.Now().Unix())
		// A dns.Conn would sign each question as the next part of the one before.
		reply, _, err := client.ExchangeWithConnContext(ctx, m, &dns.Conn{Conn: plain, TsigSecret: secrets})
		if err != nil {
			return nil, fmt.Errorf("the request to name server %s failed: %w", u.server, u.worded(reply, err))
		}
		out = append(out, reply)
	}
	return out, nil
}

// worded says what a server that refuses a signature has against it: the error of the client is
// only that the answer is not signed well.
func (u *updates) worded(reply *dns.Msg, err error) error {
	if reply == nil || reply.IsTsig() == nil {
		return err
	}
	switch reply.IsTsig().Error {
	case dns.RcodeBadKey:
		return fmt.Errorf("the name server does not know the TSIG key %s with the algorithm %s", u.key, u.algorithm)
	case dns.RcodeBadSig:
		return fmt.Errorf("the name server has a different secret for the TSIG key %s", u.key)
	case dns.RcodeBadTime:
		return errors.New("the clocks of the name server and this witness differ by more than five minutes, so TSIG fails. Synchronize the clocks")
	}
	return err
}

// GetRecords implements Provider.
func (u *updates) GetRecords(ctx context.Context, zone string, names ...string) ([]libdns.Record, error) {
	var questions []*dns.Msg
	for _, name := range names {
		for _, typ := range []uint16{dns.TypeA, dns.TypeAAAA, dns.TypeTXT} {
			questions = append(questions, new(dns.Msg).SetQuestion(absolute(name, zone)+".", typ))
		}
	}
	replies, err := u.converse(ctx, questions...)
	if err != nil {
		return nil, err
	}
	var out []libdns.Record
	for i, reply := range replies {
		if reply.Rcode != dns.RcodeSuccess && reply.Rcode != dns.RcodeNameError {
			return nil, fmt.Errorf("cannot read the current records, because name server %s returned %s", u.server, dns.RcodeToString[reply.Rcode])
		}
		for _, rr := range reply.Answer {
			head, asked := rr.Header(), questions[i].Question[0]
			if !strings.EqualFold(head.Name, asked.Name) || head.Rrtype != asked.Qtype && head.Rrtype != dns.TypeCNAME {
				continue // what a CNAME leads to
			}
			value := strings.TrimPrefix(rr.String(), head.String())
			out = append(out, record(relative(head.Name, zone), dns.TypeToString[head.Rrtype], value, int(head.Ttl), nil))
		}
	}
	return out, nil
}

// ReplaceRecords implements Provider.
func (u *updates) ReplaceRecords(ctx context.Context, zone string, old, next []libdns.Record) error {
	m := new(dns.Msg).SetUpdate(zone + ".")
	was, will := setsOf(old), setsOf(next)
	for _, s := range was {
		rrs, err := s.rrs(zone, 0)
		if err != nil {
			return err
		}
		m.Used(rrs)
		m.RemoveRRset(rrs[:1])
	}
	for _, s := range will {
		rrs, err := s.rrs(zone, ttlOr(s.ttl, usualTTL))
		if err != nil {
			return err
		}
		if !has(was, s) {
			m.RRsetNotUsed(rrs[:1])
		}
		m.Insert(rrs)
	}
	replies, err := u.converse(ctx, m)
	switch {
	case err != nil:
		return err
	case replies[0].Rcode != dns.RcodeSuccess:
		return fmt.Errorf("%w: name server %s responded to the update with %s", ErrRefused, u.server, dns.RcodeToString[replies[0].Rcode])
	}
	return nil
}

// rrs are the records of a set on the wire.
func (s *set) rrs(zone string, ttl int) ([]dns.RR, error) {
	var out []dns.RR
	for _, value := range s.values {
		rr, err := dns.NewRR(fmt.Sprintf("%s. %d IN %s %s", absolute(s.name, zone), ttl, s.typ, quoted(s.typ, value)))
		if err != nil {
			return nil, err
		}
		out = append(out, rr)
	}
	return out, nil
}
