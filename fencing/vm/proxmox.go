package vm

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/options"
)

const (
	proxmoxPort     = "8006"
	maxProxmoxNodes = 8
	minProxmoxVMID  = 100
	maxProxmoxVMID  = 999_999_999
)

var (
	proxmoxTokenID = regexp.MustCompile(`^[^\s:/]+@[A-Za-z][\w.-]+![A-Za-z][\w.-]+$`)
	proxmoxUUID    = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

	errProxmoxPinMismatch = fmt.Errorf("%w: the certificate does not match `cert_sha256`. "+
		"Someone may be intercepting the connection. If the certificate was renewed, update the fingerprint",
		fencing.ErrPermanent)
)

// ProxmoxConfig describes one QEMU VM in a Proxmox VE cluster.
type ProxmoxConfig struct {
	Name string
	// Nodes lists the API servers. Each of them forwards requests to the node that owns the VM.
	Nodes []ProxmoxNode
	// TokenID has the form USER@REALM!NAME, and Token is its secret.
	TokenID, Token string
	// VMID and UUID identify the VM only together. Proxmox VE reuses the VMID of a deleted VM, and
	// a VM that is restored from a backup under another VMID keeps its SMBIOS UUID.
	VMID int
	UUID string

	DialTimeout time.Duration // DialTimeout limits the time to connect.
	CallTimeout time.Duration // CallTimeout limits one request, including its complete response.
}

// ProxmoxNode is the API server of one node.
type ProxmoxNode struct {
	URL string // URL has the form https://HOST:PORT.
	TLS *tls.Config
}

// ParseProxmox is the [Parser] of the driver proxmox. It returns a [*ProxmoxConfig].
func ParseProxmox(settings map[string]string, purpose Purpose) (Config, error) {
	// Proxmox VE delays its response to a wrong token by 3 s, so CallTimeout must be longer.
	c := &ProxmoxConfig{DialTimeout: 2 * time.Second, CallTimeout: 5 * time.Second}
	var urls, vmid string
	var trust options.TLSOptions
	errs := options.Errors{Driver: "proxmox"}
	errs.Parse(settings, options.Fields{
		"name": &c.Name, "url": &urls, "token_id": &c.TokenID, "token": &c.Token, "vmid": &vmid, "uuid": &c.UUID,
		"ca_file": &trust.CAFile, "cert_sha256": &trust.CertSHA256, "insecure": &trust.Insecure,
		"dial_timeout": &c.DialTimeout, "call_timeout": &c.CallTimeout,
	})
	c.Nodes = parseProxmoxNodes(&errs, options.SplitList(urls), trust)
	// The message does not quote the value, because a user may have appended the secret to it.
	if !proxmoxTokenID.MatchString(c.TokenID) {
		errs.Add("token_id: the value must have the form USER@REALM!NAME. Example: quorate@pve!fence")
	}
	if c.Token == "" {
		errs.Add("`token` is required. Set it to the secret of the API token")
	}
	if purpose == ForFencing || vmid != "" {
		var err error
		if c.VMID, err = strconv.Atoi(vmid); err != nil || c.VMID < minProxmoxVMID || c.VMID > maxProxmoxVMID {
			errs.Add("vmid: the value must be the number of the VM, from %d to %d. `qm list` shows it",
				minProxmoxVMID, maxProxmoxVMID)
		}
	}
	c.UUID = strings.ToLower(c.UUID)
	if (purpose == ForFencing || c.UUID != "") && !proxmoxUUID.MatchString(c.UUID) {
		errs.Add("uuid: the value must be the SMBIOS UUID of the VM. `qm config VMID` shows it in the line smbios1")
	}
	if err := errs.Err(); err != nil {
		return nil, err
	}
	c.Name = cmp.Or(c.Name, fmt.Sprintf("%s/%d", strings.TrimPrefix(c.Nodes[0].URL, "https://"), c.VMID))
	return c, nil
}

// parseProxmoxNodes returns one node for each URL. Each node of a Proxmox VE cluster normally has
// its own certificate, so trust.CertSHA256 may list one fingerprint for each URL.
func parseProxmoxNodes(errs *options.Errors, urls []string, trust options.TLSOptions) []ProxmoxNode {
	if len(urls) == 0 || len(urls) > maxProxmoxNodes {
		errs.Add("url: this setting must list 1 to %d nodes of one cluster. Separate them with commas", maxProxmoxNodes)
	}
	var tlsConfigs []*tls.Config
	isList := strings.Contains(trust.CertSHA256, ",")
	for pin := range strings.SplitSeq(trust.CertSHA256, ",") {
		// An empty fingerprint would silently select the CAs of the system.
		if trust.CertSHA256 = strings.TrimSpace(pin); isList && trust.CertSHA256 == "" {
			errs.Add("cert_sha256: the list has an empty entry")
		}
		tlsConfigs = append(tlsConfigs, trust.TLSConfig(errs, errProxmoxPinMismatch))
	}
	if isList && len(tlsConfigs) != len(urls) {
		errs.Add("cert_sha256: this setting lists %d fingerprints, but `url` lists %d nodes. "+
			"List one fingerprint for each node",
			len(tlsConfigs), len(urls))
	}
	var nodes []ProxmoxNode
	for i, text := range urls {
		origin, err := parseProxmoxURL(text)
		if err != nil {
			errs.Add("url: entry %d %w", i+1, err)
		}
		nodes = append(nodes, ProxmoxNode{URL: origin, TLS: tlsConfigs[i%len(tlsConfigs)]})
	}
	return nodes
}

// parseProxmoxURL adds the default port. Its error omits the URL, which may contain a password.
func parseProxmoxURL(text string) (string, error) {
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || strings.TrimSuffix(text, "/") != "https://"+u.Host {
		return "", errors.New("must have the form https://HOST or https://HOST:PORT")
	}
	return "https://" + strings.TrimSuffix(u.Host, ":"+u.Port()) + ":" + cmp.Or(u.Port(), proxmoxPort), nil
}

// DeviceName implements [Config].
func (c *ProxmoxConfig) DeviceName() string { return c.Name }

// Addresses implements [Config].
func (c *ProxmoxConfig) Addresses() []string {
	var urls []string
	for _, node := range c.Nodes {
		urls = append(urls, node.URL)
	}
	return urls
}

// Timing implements [Config].
func (c *ProxmoxConfig) Timing() fencing.Timing {
	return fencing.Timing{
		// Stopping an HA resource takes up to three rounds of the HA manager, which are 10 s apart.
		OffAttemptTimeout: 40 * time.Second,
		// After a request has timed out, there must be time to continue through another node.
		ContactTimeout:   2 * c.CallTimeout,
		CallTimeout:      2 * c.CallTimeout,
		FastPollInterval: 500 * time.Millisecond,
		// A reading of a stopped VM takes at least six requests.
		SlowPollInterval: 2 * time.Second,
		ConfirmDelay:     250 * time.Millisecond,
		// The driver recognizes a reboot by its task. The wait only has to cover a script that stops
		// the VM and starts it again.
		Linger: 5 * time.Second,
	}
}
