package dnsfailover

import (
	"context"
	"net/netip"
	"testing"
	"time"

	"github.com/miekg/dns"
)

func TestEachKeyHasABudgetOfUpdates(t *testing.T) {
	written, denied := map[string]int{}, 0
	s, err := NewServer(Config{Addrs: []string{"127.0.0.1:0"}, Source: benchSource(t), Denied: func(_, _, _ string) { denied++ }, Updates: Updates{
		Keys:  []Key{{Name: "wild.", Secret: transferSecret}, {Name: "calm.", Secret: transferSecret}},
		Write: func(_ context.Context, c Change) (uint64, error) { written[c.By]++; return 0, nil },
	}})
	if err != nil {
		t.Fatal(err)
	}
	s.pace.Rate, s.pace.Burst = 0.001, 2
	s.publish(s.cfg.Source.View())
	for _, key := range []string{"wild.", "wild.", "wild.", "calm."} {
		msg, _, _ := dns.TsigGenerate(new(dns.Msg).SetUpdate("example.test.").SetTsig(key, dns.HmacSHA256, 300, time.Now().Unix()), transferSecret, "", false)
		s.update(msg, netip.IPv6Loopback(), transportTCP)
	}
	if written["wild."] != 2 || written["calm."] != 1 || denied != 1 {
		t.Errorf("%v are written, %d refused", written, denied)
	}
}
