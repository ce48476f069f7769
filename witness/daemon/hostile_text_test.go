package daemon

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/escape/escapetest"
	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
	"github.com/quorate/quorate/witness/agent/qdevice/client"
	"github.com/quorate/quorate/witness/audit/archive"
	"github.com/quorate/quorate/witness/entry"
)

const tsigSecret = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY="

// injectionTarget is a running witness with all ports enabled, to which the test sends hostile
// text.
type injectionTarget struct {
	*testing.T
	*components
	token string
	ca    *pki.CA
	certs []tls.Certificate // The client certificates for the etcd port.
}

type object = map[string]any

// send sends body as JSON and returns the response body. It ignores the status, because a refused
// request is an input too. The test later checks in the outputs that each input arrived.
func (d *injectionTarget) send(method, target string, body any) []byte {
	raw, _ := json.Marshal(body)
	req, _ := http.NewRequestWithContext(d.Context(), method, "http://"+target, strings.NewReader(string(raw)))
	req.Header.Set("Content-Type", "application/json")
	if d.token != "" && strings.HasPrefix(target, d.HTTPAddr) {
		req.Header.Set("Authorization", "Bearer "+d.token)
	}
	if strings.HasPrefix(target, d.EtcdAddr) {
		req.URL.Scheme = "https"
	}
	res := must.Get((&http.Transport{
		DisableKeepAlives: true,
		TLSClientConfig:   &tls.Config{InsecureSkipVerify: true, Certificates: d.certs},
	}).RoundTrip(req))(d)
	defer res.Body.Close()
	raw, _ = io.ReadAll(res.Body)
	return raw
}

func (d *injectionTarget) runWitnessctl(input, line string) string {
	return runWitnessctl(d.Context(), input, line+" --server "+d.HTTPAddr+" --token="+d.token)
}

// injectAsServices sends hostile text as Patroni, corosync-qdevice and a DHCP server would. payload
// returns the text for a named input, and i makes the DNS name unique.
func (d *injectionTarget) injectAsServices(i int, payload func(input string) string) {
	put := func(key, value string) {
		d.send("POST", d.EtcdAddr+"/v3/kv/put", object{
			"key":   []byte("/service/" + key),
			"value": []byte(value),
			"lease": 1,
		})
	}
	member, _ := json.Marshal(object{
		"role":    payload("role"),
		"state":   payload("state"),
		"version": payload("version"),
		"api_url": payload("url"),
		"tags":    object{payload("tag"): payload("tag"), "nofailover": payload("tag")},
	})
	put("demo/members/"+payload("member"), string(member))
	put("demo/members/pg1", string(member))
	put("demo/leader", payload("leader"))
	put(payload("scope")+"/leader", payload("leader"))

	var nc net.Conn
	waitFor(d.T, "the quorum device listens", func() bool { nc, _ = net.Dial("tcp", d.QnetdAddr); return nc != nil })
	defer nc.Close()
	if conn, err := client.Handshake(d.Context(), nc, payload("qnetd"), nil, 1); err == nil {
		_, _ = conn.Init(d.Context(), wire.Init{
			NodeID:      1,
			Algorithm:   wire.AlgorithmFFSplit,
			HeartbeatMS: heartbeatMillis,
			TieBreaker:  wire.TieBreaker{Mode: wire.TieLowest},
		})
	}

	var data strings.Builder
	for _, b := range []byte(payload("dns")) {
		fmt.Fprintf(&data, `\%03d`, b)
	}
	for _, owner := range []string{fmt.Sprint("t", i), data.String()} {
		m := new(dns.Msg).SetUpdate("example.org.")
		m.Insert([]dns.RR{
			&dns.TXT{
				Hdr: dns.RR_Header{Name: owner + ".example.org.", Rrtype: dns.TypeTXT, Ttl: 60},
				Txt: []string{data.String()},
			},
		})
		m.SetTsig("dhcp.", dns.HmacSHA256, 300, time.Now().Unix())
		_, _, _ = (&dns.Client{
			Net:        "tcp",
			Timeout:    waitTimeout,
			TsigSecret: map[string]string{"dhcp.": tsigSecret},
		}).Exchange(m, d.DNSAddr)
	}
}

// injectAsUsers sends hostile text as authenticated users and as clients that try to log in.
// payload returns the text for a named input, and i makes the principal unique.
func (d *injectionTarget) injectAsUsers(i int, payload func(input string) string) {
	name, by, reason := fmt.Sprint("p", i), payload("by"), payload("reason")
	d.send("POST", d.HTTPAddr+"/v1/fences", object{"op": "off", "host": "db2", "by": by, "reason": reason})
	d.send("POST", d.HTTPAddr+"/v1/clusters/demo/switchover", object{
		"to":     payload("target"),
		"by":     by,
		"reason": reason,
	})
	d.send("PUT", d.HTTPAddr+"/v1/access/principals/"+name, object{
		"kind":   "user",
		"roles":  []object{{"role": "viewer"}},
		"by":     by,
		"reason": reason,
	})
	d.send("POST", d.HTTPAddr+"/v1/access/principals/"+name+"/tokens", object{
		"description": payload("token"),
		"by":          by,
	})
	d.send("POST", d.HTTPAddr+"/v1/access/review", object{"principals": []string{name}, "by": by, "reason": reason})
	d.send("DELETE", d.HTTPAddr+"/v1/access/tokens/"+url.PathEscape(payload("path")), nil)
	d.send("POST", d.EtcdAddr+"/v3/auth/authenticate", object{
		"name":     payload("login"),
		"password": payload("password"),
	})
	d.send("POST", d.HTTPAddr+"/v1/access/break-glass/use", object{
		"code":   payload("code"),
		"by":     payload("login"),
		"reason": reason,
	})

	// An operator's own CA may sign any common name.
	pem, _ := d.ca.KeyPEM()
	key, _ := pki.ParseKey(pem)
	subject := pkix.Name{CommonName: strings.ToValidUTF8(payload("login"), "?")}
	der := must.Get(x509.CreateCertificate(rand.Reader,
		&x509.Certificate{Subject: subject, NotAfter: d.ca.Cert.NotAfter}, d.ca.Cert, key.Public(), key))(d)
	unknownClient := *d
	unknownClient.certs = []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}
	unknownClient.send("POST", d.EtcdAddr+"/v3/kv/range", object{"key": []byte(payload("key"))})
}

// The test sends a corpus of hostile text to every port of a running witness, and checks that every
// output escapes it.
func TestHostileText(t *testing.T) {
	t.Parallel()
	bmc := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusBadRequest)
		_ = json.NewEncoder(w).Encode(object{
			"error": object{"message": escapetest.WithMarkers("device", strings.Join(escapetest.Corpus[:13], ""))},
		})
	}))
	defer bmc.Close()
	dir := t.TempDir()
	ca := writeIdentity(t, dir, "quorate", "w1")
	cfg, err := loadConfigTextIn(t, dir,
		fmt.Sprintf(`{name: w1, data_dir: data, peers: {w1: %[1]q}, peer: {listen: %[1]q}, plaintext_ports: [peer, http], fencing: {allow_local: true},
http: {listen: %q}, etcd: {listen: %q}, qnetd: {listen: %q, tls: "off"}, dns: {listen: %q, update: {keys: [{name: dhcp, algorithm: hmac-sha256, secret: %q}]}}}`,
			ports.Addr(t), ports.Addr(t), ports.Addr(t), ports.Addr(t), ports.Addr(t), tsigSecret))
	must.NoError(t, err)
	log := must.Get(os.Create(filepath.Join(t.TempDir(), "log")))(t)
	defer log.Close()
	textHandler := escape.NewLogger(log, slog.LevelDebug, false).Handler()
	jsonHandler := escape.NewLogger(log, slog.LevelDebug, true).Handler()
	services, stop := startWitness(t, cfg, slog.New(slog.NewMultiHandler(textHandler, jsonHandler)))
	defer stop()
	d := &injectionTarget{T: t, components: services, ca: ca}
	waitFor(t, "the configuration is applied", func() bool {
		d.runWitnessctl(fmt.Sprintf(`
devices: [{name: bmc, driver: redfish, settings: {url: %q, user: op, password: secret, cert_sha256: "%x"}}]
hosts: [{name: db1, addresses: [127.0.0.8]}, {name: db2, addresses: [127.0.0.9], fence: [{level: 1, device: bmc}]}]
zones: [{name: example.org, ns: [{name: w1, address: 127.0.0.1}]}]
clusters: [{name: demo, kind: patroni, fencing: none, zone: example.org, members: [{name: pg1, host: db1}]}]`,
			bmc.URL, sha256.Sum256(bmc.Certificate().Raw)),
			"apply -f -")
		return d.node.State().Cluster("demo") != nil && d.node.State().FeatureLevel == entry.MaxFeatureLevel
	})
	injectCorpus := func(inject func(int, func(string) string)) {
		for i, text := range escapetest.Corpus {
			inject(i, func(input string) string { return escapetest.WithMarkers(input, text) })
		}
	}
	d.send("POST", d.EtcdAddr+"/v3/lease/grant", object{"ID": 1, "TTL": 600})
	injectCorpus(d.injectAsServices)
	// Only the latest member state and primary are shown, so the last input must be hostile too.
	d.injectAsServices(0, func(input string) string { return escapetest.WithMarkers(input, "\n\x1b[2K\u202e|\xff") })
	var first struct{ Token string }
	_ = json.Unmarshal(d.send("PUT", d.HTTPAddr+"/v1/access/principals/anna", object{
		"kind":  "user",
		"roles": []object{{"role": "admin"}},
	}), &first)
	d.token = first.Token
	injectCorpus(d.injectAsUsers)
	waitFor(t, "refused logins are in the archive", func() bool {
		return strings.Contains(d.runWitnessctl("", "audit export --format cef"), "Qalogin")
	})

	all := d.checkOutputs(log.Name())
	if pasted := regexp.MustCompile(`(?m)^ +\S*\$ .*Qa.*`).FindString(all); pasted != "" {
		t.Errorf("a suggested command contains untrusted text: %s", pasted)
	}
	for input := range strings.FieldsSeq("member state leader scope qnetd dns device by reason target token login") {
		if !strings.Contains(all, "Qa"+input) {
			t.Errorf("no output shows the input %q, so its escaping is untested", input)
		}
	}
	for i, text := range escapetest.Corpus {
		got := d.node.State().Principal(fmt.Sprint("p", i)).Reviewer
		want := string([]rune(text))
		if !strings.Contains(got, want) {
			t.Errorf("%q is stored as %q", want, got)
		}
	}
}

// checkOutputs checks the escaping in the command output, metrics, syslog messages and log file of
// the witness. It returns all of these outputs.
func (d *injectionTarget) checkOutputs(log string) string {
	var all strings.Builder
	check := func(what, output string) {
		if err := escapetest.Check(output); err != nil {
			d.Errorf("%s: %v", what, err)
		}
		all.WriteString(output)
	}
	for _, line := range []string{
		"fence test db2", "doctor --config none", "status", "events --since 0", "cluster list", "cluster show demo",
		"cluster explain demo", "cluster history demo", "cluster history", "cluster lag demo",
		"fence status", "fence status db2", "fence history", "switchover demo --to pg1 --reason r",
		"cluster remove demo", "cluster remove demo --dry-run", "config show",
		"qnetd status", "dns show example.org", "dns export example.org", "dns trace t0.example.org TXT",
		"witness list", "cert list",
		"access list", "access review", "access review --markdown", "access token list", "audit export --format cef",
	} {
		for _, format := range []string{"table", "json", "yaml"} {
			out := d.runWitnessctl("", line+" -o "+format)
			if strings.Contains(out, "--help") || strings.Contains(out, "witnessctl: yaml:") {
				d.Errorf("%s -o %s fails: %s", line, format, out)
			}
			check(line+" -o "+format, out)
		}
	}
	metrics := string(d.send("GET", d.HTTPAddr+"/metrics", nil))
	if check("metrics", metrics); !strings.Contains(metrics, "Qaleader") {
		d.Errorf("no metric names the holder: %.300s", metrics)
	}
	for _, ev := range d.node.State().Events(0) {
		check("syslog", archive.Source{}.FormatSyslog(ev, archive.FormatSyslog))
	}
	raw, _ := os.ReadFile(log)
	// The last line may be incomplete, because the witness is still running.
	check("log", string(raw[:bytes.LastIndexByte(raw, '\n')+1]))
	return all.String()
}
