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

// rsyslog is Debian's rsyslogd, configured as a collector that receives syslog over TLS.
type rsyslog struct {
	*lab.Process
	fixture    *auditFixture
	host       *lab.Host
	addr       string
	certPEM    string
	configFile string
	outputFile string // outputFile contains the received messages.
}

// newRsyslog creates the host, a self-signed certificate and the configuration of a collector. It
// does not start the collector.
func (a *auditFixture) newRsyslog() *rsyslog {
	a.t.Helper()
	host := a.Lab.AddHost(a.t, "collector", 9)
	ip := host.IP()
	r := &rsyslog{
		fixture:    a,
		host:       host,
		addr:       net.JoinHostPort(ip, "6514"),
		outputFile: filepath.Join(a.dir, "received.log"),
	}
	key := must.Get(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))(a.t)
	tmpl := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: "collector"},
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().Add(24 * time.Hour),
		IPAddresses:           []net.IP{net.ParseIP(ip)},
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
	}
	der := must.Get(x509.CreateCertificate(rand.Reader, tmpl, tmpl, key.Public(), key))(a.t)
	raw := must.Get(x509.MarshalPKCS8PrivateKey(key))(a.t)
	r.certPEM = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	cert := lab.WriteFile(a.t, a.dir, "collector.pem", r.certPEM)
	private := lab.WriteFile(a.t, a.dir, "collector.key",
		string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: raw})))
	r.configFile = lab.WriteFile(a.t, a.dir, "rsyslog.conf", fmt.Sprintf(`
global(workDirectory=%q defaultNetstreamDriverCAFile=%q defaultNetstreamDriverCertFile=%q defaultNetstreamDriverKeyFile=%q)
module(load="imtcp" StreamDriver.Name="gtls" StreamDriver.Mode="1" StreamDriver.AuthMode="anon")
input(type="imtcp" address=%q port="6514")
template(name="raw" type="string" string="%%rawmsg%%\n")
action(type="omfile" file=%q template="raw")
`, a.dir, cert, cert, private, ip, r.outputFile))

	return r
}

func (r *rsyslog) start() {
	r.fixture.t.Helper()
	r.Process = r.host.MustStart(r.fixture.t, lab.Command{
		Argv: []string{"rsyslogd", "-n", "-f", r.configFile, "-iNONE"},
	})
	r.host.WaitPort(r.fixture.t, lab.DefaultTimeout, r.addr)
}

// syslogLinePattern matches an audit message, and captures its priority and its sequence number.
var syslogLinePattern = regexp.MustCompile(`^<(\d+)>1 \S+ w\d quorate - \S+ \[quorate@32473 seq="(\d+)"`)

// checkComplete returns an error unless the collector has received the events from first to last in
// order. Duplicates are allowed.
func (r *rsyslog) checkComplete(first, last uint64) error {
	raw, err := os.ReadFile(r.outputFile)
	if err != nil {
		return err
	}
	next := first
	for line := range strings.Lines(string(raw)) {
		m := syslogLinePattern.FindStringSubmatch(line)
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

// TestForwardingToRsyslog kills the collector and then the Raft leader that sends to it. Every
// event must still arrive, in order.
func TestForwardingToRsyslog(t *testing.T) {
	t.Parallel()
	a := newAuditFixture(t, "timing: {heartbeat: 300ms}\n")
	collector := a.newRsyslog()
	collector.start()
	a.applyConfig(fmt.Sprintf("collectors:\n  - name: siem\n    address: %s\n    ca: |\n      %s\n",
		collector.addr, strings.ReplaceAll(strings.TrimSpace(collector.certPEM), "\n", "\n      ")))

	first := a.waitUntilForwarded(collector, 0)
	p := a.newFakePatroni()
	causeEvents := func() {
		p.becomePrimary("pg1")
		p.stepDown("pg1")
	}
	for range 5 {
		causeEvents()
	}
	a.waitUntilForwarded(collector, first)

	collector.Kill()
	for range 5 {
		causeEvents()
	}
	a.WaitLeader(t).Kill()
	collector.start()
	causeEvents()
	a.waitUntilForwarded(collector, first)
}

// waitUntilForwarded waits until the collector has all events from the sequence number first on. If
// first is 0, it starts at the first event that the collector received. It returns the sequence
// number at which it started.
func (a *auditFixture) waitUntilForwarded(collector *rsyslog, first uint64) uint64 {
	a.t.Helper()
	a.eventually("the collector has all events", func() error {
		body, err := runCtlJSON[api.AuditBody](a, "audit", "status")
		if err != nil {
			return err
		}
		if len(body.Collectors) != 1 || body.Collectors[0].Seq != body.LastSeq {
			return fmt.Errorf("%d events, taken: %+v", body.LastSeq, body.Collectors)
		}
		if first == 0 {
			raw, err := os.ReadFile(collector.outputFile)
			if m := syslogLinePattern.FindStringSubmatch(string(raw)); err == nil && m != nil {
				first, err = strconv.ParseUint(m[2], 10, 64)
			}
			if first == 0 {
				return fmt.Errorf("nothing was received: %v %.300q", err, raw)
			}
		}
		return collector.checkComplete(first, body.LastSeq)
	})
	return first
}
