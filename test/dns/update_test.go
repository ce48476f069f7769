//go:build integration

package dns

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/zone"
	"github.com/quorate/quorate/witness/zone/view"
)

// logSource is a source for the DNS server that reads the state of an in-memory state machine.
type logSource struct {
	*memlog.Node
	view.Builder
	t    *testing.T
	mu   sync.Mutex
	last *dnsfailover.View
}

func (l *logSource) QuorumContactAge() time.Duration { return 0 }

// View returns the DNS view of the current state. It builds a new view only if the DNS index has
// changed.
func (l *logSource) View() *dnsfailover.View {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.State()
	if l.last == nil || l.last.Index != s.DNSIndex {
		view, err := l.Builder.View(s)
		if err != nil {
			l.t.Error(err)
		}
		l.last = view
	}
	return l.last
}

// TestUpdates lets nsupdate and knsupdate write records over UDP and TCP, with prerequisites, and
// from many clients at once.
func TestUpdates(t *testing.T) {
	source := &logSource{t: t, Node: memlog.New()}
	for _, cmd := range []entry.Command{
		entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel},
		witness.Configure{Config: witness.Config{Zones: []zone.ZoneSpec{{
			Name:    Apex,
			NS:      []zone.NameServer{{Name: "ns1." + Apex, Address: "127.0.0.1"}},
			Records: "fixed A 192.0.2.1",
		}}}},
	} {
		if _, err := source.Propose(t.Context(), cmd); err != nil {
			t.Fatal(err)
		}
	}
	writer := &view.Writer{Node: source.Node}
	addr := runServer(t, dnsfailover.Config{
		Source: source,
		Updates: dnsfailover.UpdateConfig{
			Keys:  []dnsfailover.TSIGKey{{Name: keyName, Secret: keySecret}},
			Write: writer.Write,
		},
	})
	lookup := func(name string, typ uint16) string {
		t.Helper()
		reply := must.Get(dns.Exchange(new(dns.Msg).SetQuestion(name+"."+Apex, typ), addr.String()))(t)
		var out []string
		for _, rr := range reply.Answer {
			out = append(out, strings.SplitN(rr.String(), "\t", 5)[4])
		}
		return strings.Join(out, ",")
	}
	sendUpdate := func(tool, key, script string, args ...string) (string, error) {
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		defer cancel()
		script = fmt.Sprintf("server 127.0.0.1 %d\nzone %s\n%s\nsend\nquit\n", addr.Port(), Apex, script)
		if key != "" {
			args = append(args, "-y", key)
		}
		cmd := exec.CommandContext(ctx, tool, args...)
		cmd.Stdin = strings.NewReader(script)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	key := "hmac-sha256:" + keyName + ":" + keySecret
	for _, tool := range []string{"nsupdate", "knsupdate"} {
		for _, args := range [][]string{nil, {"-v"}} { // The option -v selects TCP instead of UDP.
			if out, err := sendUpdate(tool, key, "add x."+Apex+" 60 A 192.0.2.7\nadd _acme."+Apex+" 60 TXT \"token\"",
				args...); err != nil {
				t.Fatalf("%s: %v\n%s", tool, err, out)
			}
			if a, txt := lookup("x", dns.TypeA), lookup("_acme", dns.TypeTXT); a != "192.0.2.7" || txt != `"token"` {
				t.Errorf("%s: %s, %s", tool, a, txt)
			}
			// These names are valid in DNS, but not as host names. external-dns and DNS-SD write
			// such names.
			addUnusualNames := "add a-*.apps." + Apex + " 60 TXT owner\nadd Front\\032Desk._ipp." + Apex +
				" 60 TXT desk\nadd 0/26." + Apex + " 60 TXT part"
			if out, err := sendUpdate(tool, key, addUnusualNames, args...); err != nil {
				t.Errorf("%s: %v\n%s", tool, err, out)
			}
			got := lookup("a-*.apps", dns.TypeTXT)
			got += lookup(`front\032desk._ipp`, dns.TypeTXT)
			got += lookup("0/26", dns.TypeTXT)
			if got != `"owner""desk""part"` {
				t.Errorf("%s: %s", tool, got)
			}
			addIfMissing := "prereq nxdomain x." + Apex + "\nadd x." + Apex + " 60 A 192.0.2.8"
			if out, err := sendUpdate(tool, key, addIfMissing, args...); err == nil ||
				!strings.Contains(out, "YXDOMAIN") {
				t.Errorf("%s with a condition that does not hold: %v\n%s", tool, err, out)
			}
			if out, err := sendUpdate(tool, key, "del x."+Apex+"\ndel _acme."+Apex+" TXT", args...); err != nil {
				t.Errorf("%s: %v\n%s", tool, err, out)
			}
			if a := lookup("x", dns.TypeA); a != "" {
				t.Errorf("%s: %s is still there", tool, a)
			}
		}
		for _, bad := range []struct{ key, script, want string }{
			{key, "del fixed." + Apex + " A", "REFUSED"},
			{"", "add y." + Apex + " 60 A 192.0.2.1", "REFUSED"},
			{
				"hmac-sha256:" + keyName + ":b3RoZXJvdGhlcm90aGVyb3RoZXJvdGhlcg==",
				"add y." + Apex + " 60 A 192.0.2.1",
				"BADSIG",
			},
		} {
			if out, err := sendUpdate(tool, bad.key, bad.script); err == nil ||
				!strings.Contains(strings.ToUpper(out), bad.want) {
				t.Errorf("%s %q: %v, want %s\n%s", tool, bad.script, err, bad.want, out)
			}
		}
	}
	var wg sync.WaitGroup
	for i := range 12 {
		wg.Go(func() {
			if out, err := sendUpdate("nsupdate", key, fmt.Sprintf("add many.%s 60 A 192.0.2.%d", Apex, i+1),
				"-v"); err != nil {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
	wg.Wait()
	if got := lookup("many", dns.TypeA); strings.Count(got, ",") != 11 {
		t.Errorf("of twelve updates at once remain %s", got)
	}
}
