package httpclient

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

func refuseDirect(context.Context, string, string) (net.Conn, error) {
	return nil, errors.New("direct connection")
}

func setProxy(t *testing.T, p Proxy) {
	SetProxy(p, new(net.Dialer).DialContext, netip.Addr.IsLinkLocalUnicast)
	t.Cleanup(func() { current.Store(nil) })
}

func clearEnvironment(t *testing.T) {
	for _, name := range []string{"http_proxy", "https_proxy", "no_proxy"} {
		t.Setenv(name, "")
		t.Setenv(strings.ToUpper(name), "")
	}
}

// startProxy starts a proxy that requires a password, and tunnels every CONNECT to one address.
func startProxy(t *testing.T, target string) (address string) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Proxy-Authorization") != "Basic cTpodXNo" { // This is q:hush in base64.
			w.WriteHeader(http.StatusProxyAuthRequired)
			return
		}
		if r.Method != http.MethodConnect {
			_, _ = io.WriteString(w, "forwarded "+r.RequestURI)
			return
		}
		far, err := net.Dial("tcp", target)
		if err != nil {
			t.Error(err)
			return
		}
		near, _, _ := http.NewResponseController(w).Hijack()
		_, _ = io.WriteString(near, "HTTP/1.1 200 OK\r\n\r\n")
		go func() {
			_, _ = io.Copy(far, near)
			_ = far.Close()
		}()
		_, _ = io.Copy(near, far)
		_ = near.Close()
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// get returns the body of the response, or the text of the error.
func get(client *http.Client, address string) string {
	response, err := client.Get(address)
	if err != nil {
		return err.Error()
	}
	defer func() { _ = response.Body.Close() }()
	body, _ := io.ReadAll(response.Body)
	return string(body)
}

func TestProxy(t *testing.T) {
	clearEnvironment(t)
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "tunnelled")
	}))
	defer server.Close()
	proxy := startProxy(t, server.Listener.Addr().String())
	options := Options{Dial: refuseDirect, TLS: server.Client().Transport.(*http.Transport).TLSClientConfig}
	client := New(options)
	must.Contain(t, get(client, "https://example.com"), "direct connection")

	setProxy(t, Proxy{URL: "http://q:hush@" + proxy, NoProxy: []string{".corp.test", "10.0.0.0/8"}})
	must.Equal(t, get(client, "https://example.com"), "tunnelled")
	must.Equal(t, get(client, "http://example.com/hook"), "forwarded http://example.com/hook")
	must.NoError(t, NewTransport(options).Probe(t.Context(), &url.URL{Scheme: "https", Host: "example.com"}))
	must.Contain(t, get(client, "https://other.test"), "through the proxy "+proxy, "certificate")
	for _, host := range []string{"am.corp.test", "10.1.2.3", "localhost", "127.0.0.1", "169.254.169.254"} {
		must.Contain(t, get(client, "http://"+host), "direct connection")
	}
	must.Contain(t, strings.Join(ProxyEnvironment(), " "),
		"https_proxy=http://q:hush@"+proxy, "NO_PROXY=.corp.test,10.0.0.0/8,169.254.169.254")

	setProxy(t, Proxy{URL: "http://q:secret@" + proxy})
	failure := get(client, "https://example.com")
	must.Contain(t, failure, "through the proxy "+proxy, "Proxy Authentication Required")
	must.Equal(t, strings.Contains(failure, "secret"), false)
}

func TestProxyFromEnvironment(t *testing.T) {
	clearEnvironment(t)
	setProxy(t, Proxy{})
	must.Equal(t, len(ProxyEnvironment()), 0)

	t.Setenv("HTTP_PROXY", "http://q:hush@"+startProxy(t, ""))
	t.Setenv("NO_PROXY", "corp.test")
	setProxy(t, Proxy{})
	client := New(Options{Dial: refuseDirect})
	must.Equal(t, get(client, "http://example.com/"), "forwarded http://example.com/")
	must.Contain(t, get(client, "http://am.corp.test/"), "direct connection")
}

func TestValidate(t *testing.T) {
	for address, valid := range map[string]bool{
		"": true, "http://q:hush@proxy:3128": true, "socks5://proxy:1080": true,
		"proxy:3128": false, "https://proxy": false, "http://": false,
	} {
		must.Equal(t, Proxy{URL: address}.Validate() == nil, valid, address)
	}
}
