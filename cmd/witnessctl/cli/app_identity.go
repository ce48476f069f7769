package cli

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/witness/adminapi"
)

// clientConfig is the content of client.yaml. It has the addresses of the witnesses and the
// credentials of a user or a service account. In the file, relative paths start at the file's
// directory.
type clientConfig struct {
	Servers []string `yaml:"servers"`
	CA      string   `yaml:"ca,omitempty"`
	Cert    string   `yaml:"cert,omitempty"`
	Key     string   `yaml:"key,omitempty"`
	Token   string   `yaml:"token,omitempty"`

	path string // path is empty if there is no file.
}

const clientFile = "client.yaml"

// clientConfigDir returns the default directory of client.yaml, or "" if the user has no
// configuration directory.
func clientConfigDir() string {
	dir, err := os.UserConfigDir()
	if err != nil {
		return ""
	}
	return filepath.Join(dir, "quorate")
}

// loadClientConfig reads the file that QUORATE_CONFIG names, or else the default client.yaml. A
// missing default file gives an empty configuration.
func loadClientConfig() (*clientConfig, error) {
	path := os.Getenv("QUORATE_CONFIG")
	if path == "" {
		dir := clientConfigDir()
		if dir == "" {
			return &clientConfig{}, nil
		}
		path = filepath.Join(dir, clientFile)
		if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
			return &clientConfig{}, nil
		}
	}
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read the client configuration: %w", err)
	}
	c := &clientConfig{path: path}
	dec := yaml.NewDecoder(bytes.NewReader(raw))
	dec.KnownFields(true)
	if err := dec.Decode(c); err != nil {
		return nil, fmt.Errorf("the client configuration %s is invalid: %w", path, err)
	}
	for _, name := range []*string{&c.CA, &c.Cert, &c.Key} {
		if *name != "" && !filepath.IsAbs(*name) {
			*name = filepath.Join(filepath.Dir(path), *name)
		}
	}
	return c, nil
}

// save writes the configuration to a file. Certificate and key files in or below the file's
// directory are stored with relative paths.
func (c clientConfig) save(path string) error {
	dir := filepath.Dir(path)
	for _, name := range []*string{&c.CA, &c.Cert, &c.Key} {
		if rel, err := filepath.Rel(dir, *name); err == nil && *name != "" && !strings.HasPrefix(rel, "..") {
			*name = rel
		}
	}
	raw, err := yaml.Marshal(c)
	if err != nil {
		return err
	}
	return pki.ReplaceFile(path, raw, 0o600)
}

// saveWitnessAddresses updates the list of witnesses in client.yaml, so that a later command finds
// another witness if the first one is down. It does nothing unless the current addresses came from
// that file.
func (a *app) saveWitnessAddresses(witnesses []adminapi.WitnessInfo) {
	if a.client == nil || a.client.path == "" || !slices.Equal(a.servers, a.client.Servers) {
		return // There is no file, or the user has given other addresses.
	}
	c := *a.client
	c.Servers = nil
	for _, m := range witnesses {
		if m.API != "" {
			c.Servers = append(c.Servers, m.API)
		}
	}
	if len(c.Servers) < len(witnesses) || slices.Equal(c.Servers, a.client.Servers) {
		return // The address of some witness is not known yet, or nothing has changed.
	}
	_ = c.save(c.path) // A file that cannot be written is managed by someone else, and stays as it is.
}

// identityFlags holds the paths of the client's TLS files, and its access token.
type identityFlags struct{ ca, cert, key, token string }

func (f *identityFlags) addFlags(set *pflag.FlagSet) {
	set.StringVar(&f.ca, "ca", "",
		"PEM file of the CA that signed the witnesses' certificates (environment: QUORATE_CA)")
	set.StringVar(&f.cert, "cert", "", "PEM file of your client certificate (environment: QUORATE_CERT)")
	set.StringVar(&f.key, "cert-key", "", "PEM file of the private key for --cert (environment: QUORATE_KEY)")
	set.StringVar(&f.token, "token", "",
		"access token, instead of a certificate (prefer QUORATE_TOKEN, because other users can see arguments)")
}

// loadIdentity determines the addresses of the witnesses and the credentials, and loads the TLS
// files. Flags take precedence over the environment, and the environment over client.yaml.
// hasServerFlag reports whether --server was given.
func (a *app) loadIdentity(hasServerFlag bool) error {
	c, err := loadClientConfig()
	if err != nil {
		return err
	}
	a.client = c
	if !hasServerFlag && os.Getenv("QUORATE_SERVER") == "" && len(c.Servers) > 0 {
		a.servers = append([]string{}, c.Servers...)
	}
	a.identity.ca = resolveSetting(a.identity.ca, "QUORATE_CA", c.CA)
	a.identity.cert = resolveSetting(a.identity.cert, "QUORATE_CERT", c.Cert)
	a.identity.key = resolveSetting(a.identity.key, "QUORATE_KEY", c.Key)
	a.identity.token = resolveSetting(a.identity.token, "QUORATE_TOKEN", c.Token)
	a.tls, err = a.identity.loadTLSConfig()
	return err
}

// resolveSetting returns the first value that is set: the flag, the environment variable, or the
// value from client.yaml.
func resolveSetting(flagValue, envName, fileValue string) string {
	envValue := os.Getenv(envName)
	return cmp.Or(flagValue, envValue, fileValue)
}

// loadTLSConfig builds a TLS configuration from the CA and client certificate files. It reports all
// errors at once.
func (f identityFlags) loadTLSConfig() (*tls.Config, error) {
	var errs []error
	out := &tls.Config{MinVersion: tls.VersionTLS12}
	if f.ca != "" {
		raw, err := os.ReadFile(f.ca)
		if err == nil {
			var certs []*x509.Certificate
			certs, err = pki.ParseCerts(raw)
			out.RootCAs = x509.NewCertPool()
			for _, c := range certs {
				out.RootCAs.AddCert(c)
			}
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("cannot load the CA certificate %s: %w", f.ca, err))
		}
	}
	switch {
	case (f.cert == "") != (f.key == ""):
		errs = append(errs, errors.New("--cert and --cert-key must be used together"))
	case f.cert != "":
		pair, err := tls.LoadX509KeyPair(f.cert, f.key)
		if err != nil {
			errs = append(errs, fmt.Errorf("cannot load the client certificate (--cert, --cert-key): %w", err))
		}
		out.Certificates = []tls.Certificate{pair}
	}
	return out, errors.Join(errs...)
}
