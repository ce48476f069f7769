package pki

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"sync"
	"time"
)

// ServerConfigFromFiles returns a server configuration for a certificate that is issued externally,
// and that may be renewed by replacing its files. If the files cannot be read now, it returns an
// error together with a configuration that works once they can.
func ServerConfigFromFiles(cert, key string) (*tls.Config, error) {
	pair := &filePair{certFile: cert, keyFile: key}
	_, err := pair.getCertificate(nil)
	return &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: pair.getCertificate}, err
}

// RequireClientCerts changes c so that it accepts only clients whose certificate is signed by one
// of the CAs in a PEM file.
func RequireClientCerts(c *tls.Config, file string) error {
	c.ClientAuth, c.ClientCAs = tls.RequireAndVerifyClientCert, x509.NewCertPool()
	// A session ticket would contain the client's chain twice. After a restart, a client would send
	// that ticket and then its chain again, which can exceed the size limit of a handshake.
	c.SessionTicketsDisabled = true
	pem, err := os.ReadFile(file)
	if err == nil && !c.ClientCAs.AppendCertsFromPEM(pem) {
		return fmt.Errorf("%s contains no certificate in PEM format", file)
	}
	return err
}

// filePair loads a certificate and its key from files that may be renewed while the witness runs.
type filePair struct {
	certFile, keyFile string

	mu       sync.Mutex
	loaded   *tls.Certificate
	modTimes [2]time.Time // These are the modification times of the loaded files.
}

// getCertificate returns the certificate, and reloads it if one of the files has changed. If the
// new files cannot be read or do not match, as happens when only one of them has been written yet,
// the old pair stays in use.
func (c *filePair) getCertificate(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var modTimes [2]time.Time
	for i, name := range [...]string{c.certFile, c.keyFile} {
		info, err := os.Stat(name)
		if err != nil {
			return c.lastLoadedOr(err)
		}
		modTimes[i] = info.ModTime()
	}
	if c.loaded != nil && modTimes == c.modTimes {
		return c.loaded, nil
	}
	pair, err := tls.LoadX509KeyPair(c.certFile, c.keyFile)
	if err != nil {
		return c.lastLoadedOr(err)
	}
	c.loaded, c.modTimes = &pair, modTimes
	return c.loaded, nil
}

// lastLoadedOr returns the certificate that was loaded last, or err if none has ever been loaded.
func (c *filePair) lastLoadedOr(err error) (*tls.Certificate, error) {
	if c.loaded != nil {
		return c.loaded, nil
	}
	return nil, err
}
