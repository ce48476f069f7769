package provider

import (
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// TestUpdateExplainsTSIGErrors checks that each TSIG error gets its own message. The DNS client
// reports "bad authentication" for all of them.
func TestUpdateExplainsTSIGErrors(t *testing.T) {
	for code, want := range map[uint16]string{
		dns.RcodeBadKey:  "does not know the TSIG key k.test.",
		dns.RcodeBadSig:  "different secrets",
		dns.RcodeBadTime: "The clocks of the name server",
	} {
		server := &dns.Server{Addr: "127.0.0.1:0", Net: "tcp"}
		ready, ended := make(chan struct{}), make(chan error, 1)
		server.NotifyStartedFunc = func() { close(ready) }
		server.Handler = dns.HandlerFunc(func(w dns.ResponseWriter, m *dns.Msg) {
			reply := new(dns.Msg).SetRcode(m, dns.RcodeNotAuth)
			reply.Extra = []dns.RR{&dns.TSIG{
				Hdr:        dns.RR_Header{Name: "k.test.", Rrtype: dns.TypeTSIG, Class: dns.ClassANY},
				Algorithm:  dns.HmacSHA256,
				TimeSigned: uint64(time.Now().Unix()),
				Fudge:      300,
				OrigId:     m.Id,
				Error:      code,
			}}
			_ = w.WriteMsg(reply)
		})
		go func() { ended <- server.ListenAndServe() }()
		<-ready
		p := mustOpen(t, "rfc2136", map[string]string{
			"server": server.Listener.Addr().String(),
			"key":    "k.test",
			"secret": "c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0",
		})
		if _, err := p.GetRecords(t.Context(), "corp.test", "db"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", dns.RcodeToString[int(code)], err)
		}
		_ = server.Shutdown()
		<-ended
	}
}
