package httpclient

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"

	"golang.org/x/net/http/httpproxy"
)

// Proxy is the proxy section of a configuration file. If URL is empty, the environment variables
// HTTPS_PROXY and HTTP_PROXY apply. NO_PROXY applies in addition to NoProxy.
type Proxy struct {
	URL     string   `yaml:"url"`
	NoProxy []string `yaml:"no_proxy"` // Hosts, domains and networks that are reached directly.
}

// Validate checks the URL. The error does not quote it, because it may contain a password.
func (p Proxy) Validate() error {
	if p.URL == "" {
		return nil
	}
	// An https proxy is not supported, because net/http would verify it with the pinned
	// certificate of the destination.
	u, err := url.Parse(p.URL)
	if err != nil || u.Hostname() == "" || !slices.Contains([]string{"http", "socks5"}, u.Scheme) {
		return errors.New("proxy.url: the URL must be http://HOST:PORT or socks5://HOST:PORT. You can add " +
			"USER:PASSWORD@ before HOST")
	}
	return nil
}

// HasPassword reports whether the URL contains credentials.
func (p Proxy) HasPassword() bool { return strings.Contains(p.URL, "@") }

// proxySettings is the proxy configuration of the process, as set by SetProxy.
type proxySettings struct {
	config     *httpproxy.Config
	choose     func(*url.URL) (*url.URL, error)
	dial       DialFunc
	restricted func(netip.Addr) bool
}

var current atomic.Pointer[proxySettings]

// SetProxy sets the proxy of this process. Until it is called, all connections are direct.
//
// dial opens the connections to the proxy. URLs with an address for which restricted returns true
// never use the proxy, so that the proxy cannot bypass the checks in [Options.Dial].
func SetProxy(p Proxy, dial DialFunc, restricted func(netip.Addr) bool) {
	config := httpproxy.FromEnvironment()
	if p.URL != "" {
		config.HTTPProxy = p.URL
		config.HTTPSProxy = p.URL
	}
	config.NoProxy = strings.Join(append([]string{config.NoProxy}, p.NoProxy...), ",")
	current.Store(&proxySettings{config: config, choose: config.ProxyFunc(), dial: dial, restricted: restricted})
}

// proxyFor returns the proxy for a URL, or nil for a direct connection.
func proxyFor(target *url.URL) *url.URL {
	s := current.Load()
	if s == nil {
		return nil
	}
	if ip, err := netip.ParseAddr(target.Hostname()); err == nil && s.restricted(ip) {
		return nil
	}
	proxy, _ := s.choose(target) // The function fails only in a CGI program.
	return proxy
}

// dialProxy opens a connection to the proxy with the dial function that was passed to SetProxy.
func dialProxy(ctx context.Context, network, address string) (net.Conn, error) {
	return current.Load().dial(ctx, network, address)
}

// metadataHosts lists the services that provide the credentials of a cloud instance. They cannot be
// reached through a proxy.
const metadataHosts = "169.254.169.254,fd00:ec2::254,100.100.100.200,metadata.google.internal"

// ProxyEnvironment returns the variables that make a child process use the same proxy for a
// cloud API. It returns nil if there is no proxy.
func ProxyEnvironment() (env []string) {
	s := current.Load()
	if s == nil || s.config.HTTPProxy == "" && s.config.HTTPSProxy == "" {
		return nil
	}
	for _, variable := range [][2]string{
		{"http_proxy", s.config.HTTPProxy},
		{"https_proxy", s.config.HTTPSProxy},
		{"no_proxy", strings.Trim(s.config.NoProxy+","+metadataHosts, ",")},
	} {
		name, value := variable[0], variable[1]
		env = append(env, name+"="+value, strings.ToUpper(name)+"="+value)
	}
	return env
}
