package authority

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/internal/qnetd/wire"
)

// TakenError is a cluster name that is already in use with another key.
type TakenError struct {
	Cluster string
	Since   time.Time
}

func (e *TakenError) Error() string {
	return fmt.Sprintf("cluster %q has had a certificate for another key since %s. To the witnesses two clusters of one name are one cluster, "+
		"and each would lose votes to the other. If it is the same cluster with a new key, say so with --replace; else rename one of them",
		e.Cluster, e.Since.Format(time.DateOnly))
}

// ParseRequest reads a PKCS#10 request, DER or PEM, and checks it as a cluster's
// request: signed by its own key, named after the cluster, with a key of today.
func ParseRequest(raw []byte) (*x509.CertificateRequest, error) {
	request, err := pki.ReadRequest(raw)
	if err != nil {
		return nil, fmt.Errorf("%w; `corosync-qdevice-net-certutil -r` makes a certificate request", err)
	}
	if err := checkName(request.Subject.CommonName); err != nil {
		return nil, err
	}
	return request, nil
}

// checkName takes names that are file names as well: a cluster's is.
func checkName(cluster string) error {
	switch {
	case cluster == "":
		return errors.New("the certificate would have no cluster name (common name)")
	// Clients check the server's common name and no usage: a cluster called so could pose
	// as a witness to all others.
	case cluster == Name || cluster == wire.ServerName:
		return fmt.Errorf("%q is not a cluster's name: it is the name of the witnesses' own certificates", cluster)
	// ub-common-name of RFC 5280, appendix A.1.
	case len(cluster) > 64:
		return fmt.Errorf("the cluster name %q is longer than 64 bytes, which a certificate cannot hold", cluster)
	case strings.ContainsAny(cluster, "/\x00") || cluster[0] == '.':
		return fmt.Errorf("the cluster name %q has a character that it may not have: a slash, a NUL, or a dot at its beginning", cluster)
	}
	return nil
}

// Sign issues the certificate of a cluster to the key of a request, and keeps a
// copy. A name that was issued to another key fails with [*TakenError], unless
// again is set.
func (a *Authority) Sign(request *x509.CertificateRequest, again bool, now time.Time) (*x509.Certificate, error) {
	cluster := request.Subject.CommonName
	// Again: not every request comes from ParseRequest, and the name becomes a path.
	if err := checkName(cluster); err != nil {
		return nil, err
	}
	path := filepath.Join(a.dir, issuedFolder, cluster+".crt")
	old, err := ReadCert(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return nil, err
	// The same key again is a renewal. All nodes of a cluster share one key, so another
	// one most likely means another cluster that was given the same name.
	case !again && !pki.SameKey(old.PublicKey, request.PublicKey):
		return nil, &TakenError{Cluster: cluster, Since: old.NotBefore.Add(pki.Early)}
	}
	// Without an extended usage, as corosync-qnetd-certutil signs them.
	cert, err := a.issue(cluster, nil, request.PublicKey, now)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, err
	}
	// The copy is all that remembers which key has the name.
	return cert, pki.Replace(path, pki.EncodeCert(cert.Raw), 0o644)
}

// NewKey makes a key for a cluster and the request for its certificate. It is
// for a quorum device behind witness-agent, which needs no NSS database.
func NewKey(cluster string) (keyPEM []byte, request *x509.CertificateRequest, err error) {
	if err := checkName(cluster); err != nil {
		return nil, nil, err
	}
	key, err := pki.NewKey()
	if err != nil {
		return nil, nil, err
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: cluster}}, key)
	if err != nil {
		return nil, nil, err
	}
	if request, err = ParseRequest(der); err != nil {
		return nil, nil, err
	}
	keyPEM, err = pki.EncodeKey(key)
	return keyPEM, request, err
}

// Server makes a new key and certificate for the witnesses, which all present
// the same name, and writes both into the directory.
//
// Clients know the authority and the name, not the key: nothing changes on the nodes.
func (a *Authority) Server(now time.Time) (*x509.Certificate, error) {
	key, err := pki.NewKey()
	if err != nil {
		return nil, err
	}
	keyPEM, err := pki.EncodeKey(key)
	if err != nil {
		return nil, err
	}
	cert, err := a.issue(wire.ServerName, []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}, key.Public(), now)
	if err != nil {
		return nil, err
	}
	if err := pki.Replace(filepath.Join(a.dir, ServerKeyFile), keyPEM, 0o600); err != nil {
		return nil, err
	}
	return cert, pki.Replace(filepath.Join(a.dir, ServerCertFile), pki.EncodeCert(cert.Raw), 0o644)
}

func (a *Authority) issue(name string, usage []x509.ExtKeyUsage, key crypto.PublicKey, now time.Time) (*x509.Certificate, error) {
	// Key encipherment is for the RSA keys that the stock tools make.
	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, KeyUsage: x509.KeyUsageKeyEncipherment, ExtKeyUsage: usage}
	// There is no revocation list: a certificate counts until it ends, or the authority is
	// replaced.
	cert, err := a.Issue(template, key, leafLife, now)
	if errors.Is(err, pki.ErrEnded) {
		err = fmt.Errorf("%w. Make a new one in another directory and import it on all nodes", err)
	}
	return cert, err
}

// Issued is a certificate in an authority's directory.
type Issued struct {
	File string // relative to the directory
	Cert *x509.Certificate
}

// List is every certificate of the authority, its own first, then that of the
// witnesses, then those of the clusters by name.
func (a *Authority) List() ([]Issued, error) {
	out := []Issued{{File: CertFile, Cert: a.Cert}}
	names := []string{ServerCertFile}
	entries, err := os.ReadDir(filepath.Join(a.dir, issuedFolder))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ".crt") {
			names = append(names, filepath.Join(issuedFolder, e.Name()))
		}
	}
	for _, name := range names {
		cert, err := ReadCert(filepath.Join(a.dir, name))
		// The witnesses' certificate is made by a step of its own, which may be still to
		// come.
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		out = append(out, Issued{File: name, Cert: cert})
	}
	return out, nil
}

// Warning is how long before its end a certificate is worth a word.
const Warning = 90 * 24 * time.Hour

// Expiry is a sentence about a certificate that has ended or will soon, or "".
//
// An expired certificate of the witnesses only makes qdevice warn; that of a cluster is
// refused, and costs it the quorum device.
func Expiry(cert *x509.Certificate, now time.Time) string {
	left := cert.NotAfter.Sub(now)
	switch day := cert.NotAfter.Format(time.DateOnly); {
	case left <= 0:
		return fmt.Sprintf("the certificate of %q ended on %s", cert.Subject.CommonName, day)
	case left < Warning:
		return fmt.Sprintf("the certificate of %q ends on %s", cert.Subject.CommonName, day)
	}
	return ""
}
