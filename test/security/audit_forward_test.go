//go:build integration

package security

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
)

// rsyslog is Debian's, with TLS.
type rsyslog struct {
	*lab.Process
	a    *auditTrio
	host *lab.Host
	addr string
	pem  string
	conf string
	file string // what it has received
}

func (a *auditTrio) rsyslog() *rsyslog {
	a.t.Helper()
	host := a.Lab.AddHost(a.t, "collector", 9)
	ip := host.IP()
	r := &rsyslog{a: a, host: host, addr: net.JoinHostPort(ip, "6514"), file: filepath.Join(a.dir, "received.log")}
	key := must.Get(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))(a.t)
	tmpl := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "collector"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
		IPAddresses: []net.IP{net.ParseIP(ip)}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
	}
	der := must.Get(x509.CreateCertificate(rand.Reader, tmpl, tmpl, key.Public(), key))(a.t)
	raw := must.Get(x509.MarshalPKCS8PrivateKey(key))(a.t)
	r.pem = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	cert := lab.WriteFile(a.t, a.dir, "collector.pem", r.pem)
	private := lab.WriteFile(a.t, a.dir, "collector.key", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: raw})))
	r.conf = lab.WriteFile(a.t, a.dir, "rsyslog.conf", fmt.Sprintf(`
global(workDirectory=%q defaultNetstreamDriverCAFile=%q defaultNetstreamDriverCertFile=%q defaultNetstreamDriverKeyFile=%q)
module(load="imtcp" StreamDriver.Name="gtls" StreamDriver.Mode="1" StreamDriver.AuthMode="anon")
input(type="imtcp" address=%q port="6514")
template(name="raw" type="string" string="%%rawmsg%%\n")
action(type="omfile" file=%q template="raw")
`, a.dir, cert, cert, private, ip, r.file))

	return r
}

func (r *rsyslog) start() {
	r.a.t.Helper()
	r.Process = r.host.MustStart(r.a.t, lab.Command{Argv: []string{"rsyslogd", "-n", "-f", r.conf, "-iNONE"}})
	r.host.WaitPort(r.a.t, lab.DefaultTimeout, r.addr)
}

var received = regexp.MustCompile(`^<(\d+)>1 \S+ w\d quorate - \S+ \[quorate@32473 seq="(\d+)"`)

// complete says whether all events between two are there, in order, but for those
// that came again.
func (r *rsyslog) complete(first, last uint64) error {
	raw, err := os.ReadFile(r.file)
	if err != nil {
		return err
	}
	next := first
	for line := range strings.Lines(string(raw)) {
		m := received.FindStringSubmatch(line)
		if m == nil {
			return fmt.Errorf("not a message of ours: %q", line)
		}
		seq, _ := strconv.ParseUint(m[2], 10, 64)
		if seq > next {
			return fmt.Errorf("event %d comes before event %d", seq, next)
		}
		if seq == next {
			next++
		}
	}
	if next <= last {
		return fmt.Errorf("event %d has not come", next)
	}
	return nil
}

// TestForwardingToRsyslog kills the collector and the leader that sends to it: every
// event comes, in order.
func TestForwardingToRsyslog(t *testing.T) {
	t.Parallel()
	a := newAuditTrio(t, "timing: {heartbeat: 300ms}\n")
	r := a.rsyslog()
	r.start()
	a.declare(fmt.Sprintf("collectors:\n  - name: siem\n    address: %s\n    ca: |\n      %s\n", r.addr, strings.ReplaceAll(strings.TrimSpace(r.pem), "\n", "\n      ")))

	first := a.forwarded(r, 0)
	p := a.patroni()
	change := func() {
		p.lead("pg1")
		p.stepDown("pg1")
	}
	for range 5 {
		change()
	}
	a.forwarded(r, first)

	r.Kill()
	for range 5 {
		change()
	}
	a.WaitLeader(t).Kill()
	r.start()
	change()
	a.forwarded(r, first)
}

// forwarded waits until the collector has all events from first on; 0 = from where
// it begins. It returns that.
func (a *auditTrio) forwarded(r *rsyslog, first uint64) uint64 {
	a.t.Helper()
	a.eventually("the collector has all events", func() error {
		body, err := auditJSON[api.AuditBody](a, "audit", "status")
		if err != nil {
			return err
		}
		if len(body.Collectors) != 1 || body.Collectors[0].Seq != body.LastSeq {
			return fmt.Errorf("%d events, taken: %+v", body.LastSeq, body.Collectors)
		}
		if first == 0 {
			raw, err := os.ReadFile(r.file)
			if m := received.FindStringSubmatch(string(raw)); err == nil && m != nil {
				first, err = strconv.ParseUint(m[2], 10, 64)
			}
			if first == 0 {
				return fmt.Errorf("nothing was received: %v %.300q", err, raw)
			}
		}
		return r.complete(first, body.LastSeq)
	})
	return first
}
