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

const textSecret = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY="

// doors is a witness with all its ports, for whoever has something to tell it.
type doors struct {
	*testing.T
	*parts
	token string
	ca    *pki.CA
	certs []tls.Certificate // that are shown at the etcd port
}

type object = map[string]any

// send does not mind a refusal: that is an input too. Whether each input arrived is seen in the outputs.
func (d *doors) send(method, target string, body any) []byte {
	raw, _ := json.Marshal(body)
	req, _ := http.NewRequestWithContext(d.Context(), method, "http://"+target, strings.NewReader(string(raw)))
	req.Header.Set("Content-Type", "application/json")
	if d.token != "" && strings.HasPrefix(target, d.HTTPAddr) {
		req.Header.Set("Authorization", "Bearer "+d.token)
	}
	if strings.HasPrefix(target, d.EtcdAddr) {
		req.URL.Scheme = "https"
	}
	res := must.Get((&http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true, Certificates: d.certs}}).RoundTrip(req))(d)
	defer res.Body.Close()
	raw, _ = io.ReadAll(res.Body)
	return raw
}

func (d *doors) ctl(input, line string) string {
	return witnessctl(d.Context(), input, line+" --server "+d.HTTPAddr+" --token="+d.token)
}

// programs says a text as Patroni, corosync-qdevice and a DHCP server would.
func (d *doors) programs(i int, say func(input string) string) {
	put := func(key, value string) {
		d.send("POST", d.EtcdAddr+"/v3/kv/put", object{"key": []byte("/service/" + key), "value": []byte(value), "lease": 1})
	}
	member, _ := json.Marshal(object{"role": say("role"), "state": say("state"), "version": say("version"), "api_url": say("url"), "tags": object{say("tag"): say("tag"), "nofailover": say("tag")}})
	put("demo/members/"+say("member"), string(member))
	put("demo/members/pg1", string(member))
	put("demo/leader", say("leader"))
	put(say("scope")+"/leader", say("leader"))

	var nc net.Conn
	waitFor(d.T, "the quorum device listens", func() bool { nc, _ = net.Dial("tcp", d.QnetdAddr); return nc != nil })
	defer nc.Close()
	if conn, err := client.Handshake(d.Context(), nc, say("qnetd"), nil, 1); err == nil {
		_, _ = conn.Init(d.Context(), wire.Init{NodeID: 1, Algorithm: wire.AlgorithmFFSplit, HeartbeatMS: heartbeat, TieBreaker: wire.TieBreaker{Mode: wire.TieLowest}})
	}

	var data strings.Builder
	for _, b := range []byte(say("dns")) {
		fmt.Fprintf(&data, `\%03d`, b)
	}
	for _, owner := range []string{fmt.Sprint("t", i), data.String()} {
		m := new(dns.Msg).SetUpdate("example.org.")
		m.Insert([]dns.RR{&dns.TXT{Hdr: dns.RR_Header{Name: owner + ".example.org.", Rrtype: dns.TypeTXT, Ttl: 60}, Txt: []string{data.String()}}})
		m.SetTsig("dhcp.", dns.HmacSHA256, 300, time.Now().Unix())
		_, _, _ = (&dns.Client{Net: "tcp", Timeout: patience, TsigSecret: map[string]string{"dhcp.": textSecret}}).Exchange(m, d.DNSAddr)
	}
}

// people says a text as those would who have a principal, or want one.
func (d *doors) people(i int, say func(input string) string) {
	name, by, reason := fmt.Sprint("p", i), say("by"), say("reason")
	d.send("POST", d.HTTPAddr+"/v1/fences", object{"op": "off", "host": "db2", "by": by, "reason": reason})
	d.send("POST", d.HTTPAddr+"/v1/clusters/demo/switchover", object{"to": say("target"), "by": by, "reason": reason})
	d.send("PUT", d.HTTPAddr+"/v1/access/principals/"+name, object{"kind": "user", "roles": []object{{"role": "viewer"}}, "by": by, "reason": reason})
	d.send("POST", d.HTTPAddr+"/v1/access/principals/"+name+"/tokens", object{"description": say("token"), "by": by})
	d.send("POST", d.HTTPAddr+"/v1/access/review", object{"principals": []string{name}, "by": by, "reason": reason})
	d.send("DELETE", d.HTTPAddr+"/v1/access/tokens/"+url.PathEscape(say("path")), nil)
	d.send("POST", d.EtcdAddr+"/v3/auth/authenticate", object{"name": say("login"), "password": say("password")})
	d.send("POST", d.HTTPAddr+"/v1/access/break-glass/use", object{"code": say("code"), "by": say("login"), "reason": reason})

	// Somebody's own authority may sign any common name.
	pem, _ := d.ca.KeyPEM()
	key, _ := pki.ParseKey(pem)
	subject := pkix.Name{CommonName: strings.ToValidUTF8(say("login"), "?")}
	der := must.Get(x509.CreateCertificate(rand.Reader, &x509.Certificate{Subject: subject, NotAfter: d.ca.Cert.NotAfter}, d.ca.Cert, key.Public(), key))(d)
	stranger := *d
	stranger.certs = []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}
	stranger.send("POST", d.EtcdAddr+"/v3/kv/range", object{"key": []byte(say("key"))})
}

// The corpus goes in at every door of a running witness, and comes out as text everywhere.
func TestHostileText(t *testing.T) {
	t.Parallel()
	bmc := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusBadRequest)
		_ = json.NewEncoder(w).Encode(object{"error": object{"message": escapetest.WithMarkers("device", strings.Join(escapetest.Corpus[:13], ""))}})
	}))
	defer bmc.Close()
	dir := t.TempDir()
	ca := identify(t, dir, "quorate", "w1")
	cfg, err := loadIn(t, dir, fmt.Sprintf(`{name: w1, data_dir: data, peers: {w1: %[1]q}, peer: {listen: %[1]q}, plaintext_ports: [peer, http], fencing: {allow_local: true},
http: {listen: %q}, etcd: {listen: %q}, qnetd: {listen: %q, tls: "off"}, dns: {listen: %q, update: {keys: [{name: dhcp, algorithm: hmac-sha256, secret: %q}]}}}`,
		ports.Addr(t), ports.Addr(t), ports.Addr(t), ports.Addr(t), ports.Addr(t), textSecret))
	must.NoError(t, err)
	log := must.Get(os.Create(filepath.Join(t.TempDir(), "log")))(t)
	defer log.Close()
	services, stop := serve(t, cfg, slog.New(slog.NewMultiHandler(escape.NewLogger(log, slog.LevelDebug, false).Handler(), escape.NewLogger(log, slog.LevelDebug, true).Handler())))
	defer stop()
	d := &doors{T: t, parts: services, ca: ca}
	waitFor(t, "the configuration is applied", func() bool {
		d.ctl(fmt.Sprintf(`
devices: [{name: bmc, driver: redfish, settings: {url: %q, user: op, password: secret, cert_sha256: "%x"}}]
hosts: [{name: db1, addresses: [127.0.0.8]}, {name: db2, addresses: [127.0.0.9], fence: [{level: 1, device: bmc}]}]
zones: [{name: example.org, ns: [{name: w1, address: 127.0.0.1}]}]
clusters: [{name: demo, kind: patroni, fencing: none, zone: example.org, members: [{name: pg1, host: db1}]}]`, bmc.URL, sha256.Sum256(bmc.Certificate().Raw)), "apply -f -")
		return d.node.State().Cluster("demo") != nil && d.node.State().FeatureLevel == entry.MaxFeatureLevel
	})
	tell := func(door func(int, func(string) string)) {
		for i, text := range escapetest.Corpus {
			door(i, func(input string) string { return escapetest.WithMarkers(input, text) })
		}
	}
	d.send("POST", d.EtcdAddr+"/v3/lease/grant", object{"ID": 1, "TTL": 600})
	tell(d.programs)
	d.programs(0, func(input string) string { return escapetest.WithMarkers(input, "\n\x1b[2K\u202e|\xff") }) // of a state or holder only the last is shown
	var first struct{ Token string }
	_ = json.Unmarshal(d.send("PUT", d.HTTPAddr+"/v1/access/principals/anna", object{"kind": "user", "roles": []object{{"role": "admin"}}}), &first)
	d.token = first.Token
	tell(d.people)
	waitFor(t, "refused logins are in the archive", func() bool { return strings.Contains(d.ctl("", "audit export --format cef"), "Qalogin") })

	all := d.outputs(log.Name())
	if pasted := regexp.MustCompile(`(?m)^ +\S*\$ .*Qa.*`).FindString(all); pasted != "" {
		t.Errorf("foreign text in a command that people paste: %s", pasted)
	}
	for input := range strings.FieldsSeq("member state leader scope qnetd dns device by reason target token login") {
		if !strings.Contains(all, "Qa"+input) {
			t.Errorf("no output shows the input %q, so nothing is proven of it", input)
		}
	}
	for i, text := range escapetest.Corpus {
		if got, want := d.node.State().Principal(fmt.Sprint("p", i)).Reviewer, string([]rune(text)); !strings.Contains(got, want) {
			t.Errorf("%q is stored as %q", want, got)
		}
	}
}

// outputs checks all that a witness shows, and returns it.
func (d *doors) outputs(log string) string {
	var all strings.Builder
	check := func(what, output string) {
		if err := escapetest.Check(output); err != nil {
			d.Errorf("%s: %v", what, err)
		}
		all.WriteString(output)
	}
	for _, line := range []string{
		"fence test db2", "doctor --config none", "status", "events --since 0", "cluster list", "cluster show demo", "cluster explain demo", "cluster history demo", "cluster history", "cluster lag demo",
		"fence status", "fence status db2", "fence history", "switchover demo --to pg1 --reason r", "cluster remove demo", "cluster remove demo --dry-run", "config show",
		"qnetd status", "dns show example.org", "dns export example.org", "dns trace t0.example.org TXT", "witness list", "cert list",
		"access list", "access review", "access review --markdown", "access token list", "audit export --format cef",
	} {
		for _, format := range []string{"table", "json", "yaml"} {
			out := d.ctl("", line+" -o "+format)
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
	check("log", string(raw[:bytes.LastIndexByte(raw, '\n')+1])) // it is still written to
	return all.String()
}
