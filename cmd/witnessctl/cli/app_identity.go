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

// clientConfig is how a person or a program finds the witnesses, and proves who
// it is. File names are relative to the file that holds it.
type clientConfig struct {
	Servers []string `yaml:"servers"`
	CA      string   `yaml:"ca,omitempty"`
	Cert    string   `yaml:"cert,omitempty"`
	Key     string   `yaml:"key,omitempty"`
	Token   string   `yaml:"token,omitempty"`

	path string // "" = there is no file
}

const clientFile = "client.yaml"

// clientFolder is where `witnessctl` looks for its configuration.
func clientFolder() string {
	dir, err := os.UserConfigDir()
	if err != nil {
		return ""
	}
	return filepath.Join(dir, "quorate")
}

// loadClient reads the file that QUORATE_CONFIG names, or the default one if it
// is there.
func loadClient() (*clientConfig, error) {
	path := os.Getenv("QUORATE_CONFIG")
	if path == "" {
		dir := clientFolder()
		if path = filepath.Join(dir, clientFile); dir == "" {
			return &clientConfig{}, nil
		}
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

// save writes the configuration into a file, beside those that it names.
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

// learn keeps the list of witnesses in the client's configuration up to date, so
// that a command finds one when the first is down.
func (a *app) learn(members []adminapi.WitnessInfo) {
	if a.client == nil || a.client.path == "" || !slices.Equal(a.servers, a.client.Servers) {
		return // somebody has named the witnesses
	}
	c := *a.client
	c.Servers = nil
	for _, m := range members {
		if m.API != "" {
			c.Servers = append(c.Servers, m.API)
		}
	}
	if len(c.Servers) < len(members) || slices.Equal(c.Servers, a.client.Servers) {
		return // not all are known yet
	}
	_ = c.save(c.path) // a file that others keep stays as it is
}

// identityFlags are the files by which a client proves who it is.
type identityFlags struct{ ca, cert, key, token string }

func (f *identityFlags) flags(set *pflag.FlagSet) {
	set.StringVar(&f.ca, "ca", "", "PEM file of the CA that signed the witnesses' certificates (environment: QUORATE_CA)")
	set.StringVar(&f.cert, "cert", "", "PEM file of your client certificate (environment: QUORATE_CERT)")
	set.StringVar(&f.key, "cert-key", "", "PEM file of the private key for --cert (environment: QUORATE_KEY)")
	set.StringVar(&f.token, "token", "", "access token, instead of a certificate (prefer QUORATE_TOKEN, because other users can see arguments)")
}

// identify finds the witnesses and the files: flags first, then the environment,
// then the configuration of the client.
func (a *app) identify(named bool) error {
	c, err := loadClient()
	if err != nil {
		return err
	}
	a.client = c
	if !named && os.Getenv("QUORATE_SERVER") == "" && len(c.Servers) > 0 {
		a.servers = append([]string{}, c.Servers...)
	}
	for _, f := range []struct {
		value         *string
		env, fallback string
	}{{&a.identity.ca, "QUORATE_CA", c.CA}, {&a.identity.cert, "QUORATE_CERT", c.Cert}, {&a.identity.key, "QUORATE_KEY", c.Key}, {&a.identity.token, "QUORATE_TOKEN", c.Token}} {
		*f.value = cmp.Or(*f.value, os.Getenv(f.env), f.fallback)
	}
	a.tls, err = a.identity.load()
	return err
}

// load reads the files; every fault is reported at once.
func (f identityFlags) load() (*tls.Config, error) {
	var faults []error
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
			faults = append(faults, fmt.Errorf("cannot load the CA certificate %s: %w", f.ca, err))
		}
	}
	switch {
	case (f.cert == "") != (f.key == ""):
		faults = append(faults, errors.New("--cert and --cert-key must be used together"))
	case f.cert != "":
		pair, err := tls.LoadX509KeyPair(f.cert, f.key)
		if err != nil {
			faults = append(faults, fmt.Errorf("cannot load the client certificate (--cert, --cert-key): %w", err))
		}
		out.Certificates = []tls.Certificate{pair}
	}
	return out, errors.Join(faults...)
}
