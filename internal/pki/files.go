package pki

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"sync"
	"time"
)

// ServerConfigFromFiles returns the TLS of a port whose certificate somebody else signs and may renew in place.
// The configuration is there even if the files cannot be read now.
func ServerConfigFromFiles(cert, key string) (*tls.Config, error) {
	pair := &filePair{certFile: cert, keyFile: key}
	_, err := pair.get(nil)
	return &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: pair.get}, err
}

// RequireClientCerts lets only those in whose certificates an authority in a file has signed.
func RequireClientCerts(c *tls.Config, file string) error {
	c.ClientAuth, c.ClientCAs = tls.RequireAndVerifyClientCert, x509.NewCertPool()
	pem, err := os.ReadFile(file)
	if err == nil && !c.ClientCAs.AppendCertsFromPEM(pem) {
		return fmt.Errorf("%s contains no certificate in PEM format", file)
	}
	return err
}

// filePair is a pair of files that may be renewed while the witness runs.
type filePair struct {
	certFile, keyFile string

	mu     sync.Mutex
	loaded *tls.Certificate
	stamp  [2]time.Time // modification times of what is loaded
}

// get returns the newest certificate. If new files do not fit together (one of them is
// written first) the old pair stays in use.
func (c *filePair) get(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var stamp [2]time.Time
	for i, name := range [...]string{c.certFile, c.keyFile} {
		info, err := os.Stat(name)
		if err != nil {
			return c.old(err)
		}
		stamp[i] = info.ModTime()
	}
	if c.loaded != nil && stamp == c.stamp {
		return c.loaded, nil
	}
	pair, err := tls.LoadX509KeyPair(c.certFile, c.keyFile)
	if err != nil {
		return c.old(err)
	}
	c.loaded, c.stamp = &pair, stamp
	return c.loaded, nil
}

func (c *filePair) old(err error) (*tls.Certificate, error) {
	if c.loaded != nil {
		return c.loaded, nil
	}
	return nil, err
}
