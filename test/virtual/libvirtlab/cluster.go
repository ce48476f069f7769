// Package libvirtlab runs real libvirt daemons and QEMU guests on the hosts of a test environment.
// Each hypervisor has its own namespaces, and is reachable through SSH and TLS. The guests use
// software emulation. Start reading at [Start].
package libvirtlab

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// These are the accounts on each hypervisor. Both accept Password and the cluster's SSH key.
const (
	User         = "fence"  // User belongs to the group libvirt, and so has full access.
	ReadOnlyUser = "reader" // ReadOnlyUser can open only ReadOnlySocket.
	Password     = "lab-password"

	ReadOnlySocket = "/run/libvirt/libvirt-sock-ro"
	// ClientName is the only common name that libvirt accepts in a client certificate.
	ClientName = "quorate"
)

// Cluster is a set of hypervisors that share their storage and their credentials.
type Cluster struct {
	Hypervisors []*Hypervisor
	// Dir is a directory that all hypervisors see under the same path, for the disks of guests.
	Dir string
	// SSHKeyFile is the path of the private key with which the accounts log in.
	SSHKeyFile string

	ca pki.Issuer
}

// Start turns hosts of the lab into hypervisors, and returns when all of them accept connections.
// It calls [lab.Host.Boot] for each host. The lab's cleanup ends the hypervisors and their guests.
func Start(t testing.TB, l *lab.Lab, hosts ...*lab.Host) *Cluster {
	t.Helper()
	c := &Cluster{Dir: must.Get(os.MkdirTemp(l.DataDir(), "libvirt"))(t)}
	must.NoError(t, os.Chmod(c.Dir, 0o755))
	c.ca = must.Get(pki.NewIssuer(pkix.Name{CommonName: "libvirt CA"}, nil, 24*time.Hour, time.Now()))(t)
	c.SSHKeyFile = filepath.Join(c.Dir, "id_ed25519")
	generateSSHKey(t, hosts[0], "ed25519", c.SSHKeyFile)
	for _, host := range hosts {
		h := &Hypervisor{Host: host, cluster: c, dir: filepath.Join(c.Dir, host.Name())}
		h.writeConfiguration(t)
		h.startServices(t)
		c.Hypervisors = append(c.Hypervisors, h)
	}
	for _, h := range c.Hypervisors {
		h.waitUntilReady(t)
	}
	return c
}

// URLs returns the value of the setting url for all hypervisors. The scheme is qemu+ssh or qemu+tls,
// and query is empty or starts with a question mark.
func (c *Cluster) URLs(scheme, query string) string {
	return strings.Join(lab.Map(c.Hypervisors, func(h *Hypervisor) string {
		return scheme + "://" + h.IP() + "/system" + query
	}), ", ")
}

// SSHSettings returns the settings of a libvirt fence device that logs in with an SSH key. An empty
// uuid is omitted.
func (c *Cluster) SSHSettings(t testing.TB, uuid string) map[string]string {
	t.Helper()
	var hostKeys strings.Builder
	for _, h := range c.Hypervisors {
		hostKeys.WriteString(h.KnownHostsLine(t, "ed25519"))
	}
	return withUUID(uuid, map[string]string{
		"url":        c.URLs("qemu+ssh", ""),
		"user":       User,
		"client_key": lab.ReadFile(t, c.SSHKeyFile),
		"host_keys":  hostKeys.String(),
	})
}

// TLSSettings is like [Cluster.SSHSettings], for a device that uses a TLS client certificate.
func (c *Cluster) TLSSettings(t testing.TB, uuid string) map[string]string {
	t.Helper()
	cert, key := c.IssueClientCert(t, ClientName)
	return withUUID(uuid, map[string]string{
		"url":         c.URLs("qemu+tls", ""),
		"ca":          string(c.ca.PEM()),
		"client_cert": cert,
		"client_key":  key,
	})
}

func withUUID(uuid string, settings map[string]string) map[string]string {
	if uuid != "" {
		settings["uuid"] = uuid
	}
	return settings
}

// IssueClientCert returns a client certificate from the cluster's CA and its key, both in PEM.
func (c *Cluster) IssueClientCert(t testing.TB, name string) (cert, key string) {
	t.Helper()
	return c.issueCert(t, name, x509.ExtKeyUsageClientAuth)
}

func (c *Cluster) issueCert(t testing.TB, name string, usage x509.ExtKeyUsage, ips ...net.IP) (cert, key string) {
	t.Helper()
	private := must.Get(pki.NewKey())(t)
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: name},
		IPAddresses: ips,
		KeyUsage:    x509.KeyUsageKeyEncipherment, // libvirt 9.0 requires this usage for every key type.
		ExtKeyUsage: []x509.ExtKeyUsage{usage},
	}
	issued := must.Get(c.ca.Issue(template, private.Public(), 24*time.Hour, time.Now()))(t)
	return string(pki.EncodeCert(issued.Raw)), string(must.Get(pki.EncodeKey(private))(t))
}

// generateSSHKey writes a private key to path, and its public key to path.pub.
func generateSSHKey(t testing.TB, host *lab.Host, keyType, path string) {
	t.Helper()
	host.Run(t, "ssh-keygen", "-q", "-t", keyType, "-N", "", "-C", "", "-f", path)
}
