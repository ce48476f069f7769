package setup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/must"
)

// fakeMachine is a Machine that records the console output and the applied settings. Apply fails if
// applyErr is set.
type fakeMachine struct {
	address netip.Addr
	shown   chan string

	mu       sync.Mutex
	applyErr error
	applied  []*settings.Settings

	restoreDir   string
	restoreFiles []string // restoreFiles are the files that were in restoreDir during Apply.
}

func (b *fakeMachine) State(context.Context) (*settings.SetupState, error) {
	return &settings.SetupState{Settings: map[string]string{"site": "south"}}, nil
}

func (b *fakeMachine) ShowOnConsoles(_ context.Context, text string) error {
	b.shown <- text
	return nil
}

func (b *fakeMachine) Apply(_ context.Context, s *settings.Settings) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.applyErr != nil {
		return b.applyErr
	}
	b.restoreFiles, _ = fs.Glob(os.DirFS(b.restoreDir), "*")
	b.applied = append(b.applied, s)
	return nil
}

// browser is an HTTP client that trusts the certificate whose fingerprint the console shows.
type browser struct {
	t      *testing.T
	url    string
	code   string
	client *http.Client
}

func (b *browser) post(path string, o setupRequest) (status int, a setupResponse, raw []byte) {
	b.t.Helper()
	raw, res := b.send(path, o)
	_ = json.Unmarshal(raw, &a) // The body may be a file instead of JSON.
	return res.StatusCode, a, raw
}

func (b *browser) send(path string, o setupRequest) ([]byte, *http.Response) {
	b.t.Helper()
	o.Code = cmp.Or(o.Code, b.code)
	body := must.Get(json.Marshal(o))(b.t)
	res := must.Get(b.client.Post(b.url+path, "application/json", bytes.NewReader(body)))(b.t)
	defer res.Body.Close()
	raw := must.Get(io.ReadAll(res.Body))(b.t)
	return raw, res
}

var (
	codeLine        = regexp.MustCompile(`Code: (\S+)`)
	fingerprintLine = regexp.MustCompile(`(?m)  ((?:[0-9A-F]{4} ){3}[0-9A-F]{4})$`)
)

// startServer starts the setup page, and reads the code and the fingerprint from the console as an
// operator would. The channel receives the result of Serve.
func startServer(t *testing.T, m *fakeMachine) (*browser, <-chan error) {
	t.Helper()
	l := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	m.shown = make(chan string, 10)
	p := &Server{
		Machine: m,
		address: func() netip.Addr { return m.address },
		Bootstrap: func(_ context.Context, s *settings.Settings, address string) ([]byte, error) {
			return []byte("keys of " + s.Name + " at " + address), nil
		},
	}
	m.restoreDir = filepath.Join(t.TempDir(), "restore")
	p.RestoreDir = m.restoreDir
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- p.Serve(ctx, l) }()
	t.Cleanup(cancel)
	text := <-m.shown
	code := codeLine.FindStringSubmatch(text)
	if code == nil || !strings.Contains(text, "https://"+m.address.String()) {
		t.Fatalf("the console does not show the setup code and the address of the setup page:\n%s", text)
	}
	var sum strings.Builder
	for _, part := range fingerprintLine.FindAllStringSubmatch(text, -1) {
		sum.WriteString(strings.ReplaceAll(part[1], " ", ""))
	}
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{
		InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			if got := fmt.Sprintf("%X", sha256.Sum256(s.PeerCertificates[0].Raw)); got != sum.String() {
				return fmt.Errorf("certificate %s, the screen shows %s", got, &sum)
			}
			return nil
		},
	}}}
	t.Cleanup(client.CloseIdleConnections)
	return &browser{t, "https://" + l.Addr().String(), code[1], client}, ended
}

func newJoinToken(t *testing.T) string {
	t.Helper()
	ca := must.Get(pki.NewCA("quorate", time.Hour, time.Now()))(t)
	text := must.Get(pki.NewJoinToken(ca.Cert, []string{"https://10.0.1.11:8080"}))(t)
	return text.String()
}

// TestJoin submits invalid settings, then settings that the machine rejects, and finally joins
// successfully.
func TestJoin(t *testing.T) {
	m := &fakeMachine{address: netip.MustParseAddr("10.0.2.15")}
	b, ended := startServer(t, m)
	if status, a, _ := b.post("/open", setupRequest{}); status != 200 || a.Settings["site"] != "south" {
		t.Fatalf("%d %+v", status, a)
	}
	status, a, _ := b.post("/take", setupRequest{
		Settings: map[string]string{"join": "qj1.x", "vlan": "many", "gateway": "10.0.2.1"},
	})
	for _, name := range []string{"join", "name", "vlan", "gateway"} {
		if a.Errors.ForSetting(name) == "" {
			t.Errorf("%d: nothing about %s in\n%v", status, name, a.Errors)
		}
	}
	if len(a.Errors) != 4 {
		t.Errorf("want 4 errors without duplicates, got:\n%v", a.Errors)
	}
	fine := setupRequest{Settings: map[string]string{"join": newJoinToken(t), "name": "w2", "address": "10.0.2.11/24"}}
	m.applyErr = errors.New("there was a witness w2 before")
	if status, a, _ := b.post("/take", fine); status != 422 || a.Errors.ForSetting("") != m.applyErr.Error() {
		t.Errorf("%d %+v", status, a)
	}
	m.applyErr = nil
	if status, a, _ := b.post("/take", fine); status != 200 || a.Name != "w2" {
		t.Errorf("%d %+v", status, a)
	}
	must.NoError(t, <-ended)
	if len(m.applied) != 1 || m.applied[0].Name != "w2" || m.applied[0].Address[0].String() != "10.0.2.11/24" {
		t.Errorf("taken: %+v", m.applied)
	}
	if _, err := b.client.Get(b.url); err == nil {
		t.Error("the setup page is still served, want it closed")
	}
}

// TestBootstrapReportsItsAddress checks that the browser learns the address of the first witness.
// Without a DHCP server, that witness once got a permanent IPv6 address, and the page did not show
// it.
func TestBootstrapReportsItsAddress(t *testing.T) {
	b, _ := startServer(t, &fakeMachine{address: netip.MustParseAddr("10.0.2.15")})
	for address, want := range map[string]string{"": "10.0.2.15", "fd00::11/64, 10.0.1.11/24": "fd00::11"} {
		_, res := b.send("/identity", setupRequest{
			Bootstrap: true,
			Settings:  map[string]string{"name": "w1", "address": address},
		})
		if got := res.Header.Get(addressHeader); got != want {
			t.Errorf("%q: the setup page received the address %q, want %s", address, got, want)
		}
	}
	if !strings.Contains(pageHTML, "'"+addressHeader+"'") {
		t.Error("the setup page does not read the address header")
	}
}

// TestBootstrapRequiresDownloadedCredentials checks that no cluster is created whose admin
// credentials the operator does not have.
func TestBootstrapRequiresDownloadedCredentials(t *testing.T) {
	m := &fakeMachine{address: netip.MustParseAddr("10.0.2.15")}
	b, ended := startServer(t, m)
	o := setupRequest{Bootstrap: true, Settings: map[string]string{"name": "w1", "address": "10.0.1.11/24"}}
	if status, a, _ := b.post("/take", o); status != 422 || len(m.applied) > 0 {
		t.Errorf("without an identity: %d %+v", status, a)
	}
	if status, _, file := b.post("/identity", o); status != 200 || string(file) != "keys of w1 at 10.0.1.11" {
		t.Errorf("%d %s", status, file)
	}
	other := setupRequest{Bootstrap: true, Settings: map[string]string{"name": "w9"}}
	if status, a, _ := b.post("/take", other); status != 422 || len(m.applied) > 0 {
		t.Errorf("with the identity of another: %d %+v", status, a)
	}
	if status, a, _ := b.post("/take", o); status != 200 {
		t.Errorf("%d %+v", status, a)
	}
	must.NoError(t, <-ended)
}

// TestWithoutDHCP checks that a link-local address serves the setup page, but is not accepted as
// the address of a witness.
func TestWithoutDHCP(t *testing.T) {
	m := &fakeMachine{address: netip.MustParseAddr("169.254.53.86")}
	b, _ := startServer(t, m)
	settings := map[string]string{"join": newJoinToken(t), "name": "w2"}
	for _, path := range []string{"/take", "/identity"} {
		status, a, _ := b.post(path, setupRequest{Settings: settings})
		if status != 422 || len(a.Errors) != 1 || a.Errors.ForSetting("address") == "" {
			t.Errorf("%s: %d %+v", path, status, a)
		}
	}
	settings["vlan"] = "30" // The VLAN may have a DHCP server.
	if status, a, _ := b.post("/identity", setupRequest{Settings: settings}); status != 422 ||
		a.Errors.ForSetting("address") == "" {
		t.Errorf("the address of a first witness is not known: %d %+v", status, a)
	}
	if status, a, _ := b.post("/take", setupRequest{Settings: settings}); status != 200 {
		t.Errorf("%d %+v", status, a)
	}
}

func TestWrongCode(t *testing.T) {
	m := &fakeMachine{address: netip.MustParseAddr("10.0.2.15")}
	b, _ := startServer(t, m)
	for _, path := range []string{"/open", "/identity", "/take"} {
		status, a, _ := b.post(path, setupRequest{Code: "00000-00000", Settings: map[string]string{"name": "w2"}})
		isRejected := status == http.StatusForbidden || status == http.StatusTooManyRequests
		if !isRejected || a.Errors.ForSetting("code") == "" || a.Settings != nil {
			t.Errorf("%s: %d %+v", path, status, a)
		}
	}
	res := must.Get(b.client.Get(b.url))(t)
	defer res.Body.Close()
	page, err := io.ReadAll(res.Body)
	if err != nil || bytes.Contains(page, []byte("south")) ||
		!strings.Contains(res.Header.Get("Content-Security-Policy"), "default-src 'none'") {
		t.Errorf("%v %v", res.Header, err)
	}
	for _, outside := range []string{"http:", "https:", "//"} {
		if bytes.Contains(page, []byte(`src="`+outside)) || bytes.Contains(page, []byte(`href="`+outside)) {
			t.Errorf("the setup page loads an external resource: %s", outside)
		}
	}
}

func TestCodeVerifier(t *testing.T) {
	var l codeVerifier
	now, one, two := time.Unix(1_700_000_000, 0), netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")
	code := l.currentCode(now)
	for _, c := range []struct {
		name  string
		who   netip.Addr
		code  string
		after time.Duration
		want  error
	}{
		{"as people type it", one, " " + strings.ToLower(formatCode(code)), 0, nil},
		{"a wrong one", one, "", 0, errWrongCode},
		{"at once after it", one, code, 0, errRetryTooSoon},
		{"another one need not wait", two, code, 0, nil},
		{"after the wait", one, code, wrongCodeDelay, nil},
		{"an old code", one, code, codeLifetime, errWrongCode},
	} {
		if err := l.checkCode(c.who, c.code, now.Add(c.after)); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
	if next := l.currentCode(now.Add(codeLifetime)); next == code {
		t.Error("the code does not change")
	}
	code = l.currentCode(now)
	for i := range maxWrongAttempts {
		now = now.Add(wrongCodeDelay)
		if err := l.checkCode(one, "x", now); !errors.Is(err, errWrongCode) {
			t.Fatal(i, err)
		}
	}
	if err := l.checkCode(two, code, now); err == nil {
		t.Error("a code stands any number of tries")
	}
	if next := l.currentCode(now); next == code {
		t.Error("a code that was tried too often stays")
	}
}

var ansiColor = regexp.MustCompile(`\x1b\[[0-9;]*m`)

// TestScreen checks that the instructions fit on a screen of 80 by 25 characters, even with the
// longest address.
func TestScreen(t *testing.T) {
	for _, url := range []string{
		"https://10.0.2.15",
		"https://192.168.100.200",
		"https://[2001:db8:1234:5678:5054:ff:fe12:3456]",
	} {
		text := ansiColor.ReplaceAllString(renderSetupScreen(url, "0123456789", strings.Repeat("ABCDEF01", 8)), "")
		lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
		if len(lines) > 24 {
			t.Errorf("%s needs %d lines, want at most 24", url, len(lines))
		}
		for _, line := range lines {
			if utf8.RuneCountInString(line) > 80 {
				t.Errorf("%d characters: %s", utf8.RuneCountInString(line), line)
			}
		}
		if !strings.Contains(text, url) || !strings.Contains(text, "01234-56789") ||
			strings.Count(text, "ABCD EF01") != 8 {
			t.Errorf("something is missing:\n%s", text)
		}
	}
}
