package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/quorate/quorate/witness/agent/qdevice/client"
	"github.com/quorate/quorate/witness/agent/qdevice/proxy"
)

// proxyOptions are the flags of qdevice-proxy.
type proxyOptions struct {
	listen        string
	witnesses     []string
	gracePeriod   time.Duration
	ca, cert, key string
	plaintext     bool
	cluster       string
	output        string
}

// proxyCommand returns the command qdevice-proxy, which keeps corosync-qdevice connected when a
// witness fails.
func proxyCommand() *cobra.Command {
	o := &proxyOptions{}
	c := &cobra.Command{
		Use: "qdevice-proxy", Short: "Keep corosync-qdevice connected when a witness fails or restarts",
		Long: `Runs as a proxy between corosync-qdevice on this node and the witnesses. If a witness fails, the
proxy switches to another witness. During the switch, it keeps corosync-qdevice connected for up to
--grace-period. A node that depends on the vote of the quorum device therefore keeps its quorum.

In corosync.conf, point the quorum device at the proxy and turn TLS off. The proxy uses TLS to the witnesses:

  quorum { device { net { host: 127.0.0.1  tls: off } } }

The witnesses decide which nodes get the vote, and the proxy only relays it. If the proxy cannot reconnect
to a witness within --grace-period, it closes the connection of corosync-qdevice. The proxy accepts connections
only from processes that run as root.

The common name of the certificate (--cert) must match cluster_name in corosync.conf. Export the certificate
from the NSS database of corosync-qdevice. The proxy reads the certificate file again for every connection.

` + exitHelp,
		Example: "  witness-agent qdevice-proxy --witness 10.0.1.11:5403,10.0.2.11:5403,10.0.3.11:5403 --ca ca.crt " +
			"--cert hacluster.crt --key hacluster.key\n" +
			"  witness-agent qdevice-proxy --witness 10.0.1.11:5403 --plaintext --cluster hacluster -o json",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return o.run(c) },
	}
	flags := c.Flags()
	flags.StringVar(&o.listen, "listen", "127.0.0.1:5403",
		"loopback address and port to listen on for corosync-qdevice")
	flags.StringSliceVar(&o.witnesses, "witness", nil, "host:port of each witness, separated by commas")
	flags.DurationVar(&o.gracePeriod, "grace-period", proxy.DefaultLease,
		"how long to keep corosync-qdevice connected while no witness is reachable")
	flags.StringVar(&o.ca, "ca", "", "PEM file with the CA certificate of the witnesses")
	flags.StringVar(&o.cert, "cert", "", "PEM file with the certificate of the corosync cluster")
	flags.StringVar(&o.key, "key", "", "PEM file with the private key for --cert")
	flags.BoolVar(&o.plaintext, "plaintext", false,
		"connect to the witnesses unencrypted. Any host on the network can then obtain the quorum device's vote")
	flags.StringVar(&o.cluster, "cluster", "", "cluster_name from corosync.conf (required with --plaintext)")
	flags.StringVarP(&o.output, "output", "o", "text", "log format: text or json")
	return c
}

// run serves the proxy until the command's context ends, and warns before its certificate expires.
func (o *proxyOptions) run(c *cobra.Command) error {
	log, err := newLogger(c, o.output)
	if err != nil {
		return err
	}
	p := &proxy.Proxy{Listen: o.listen, Witnesses: o.witnesses, Cluster: o.cluster, Lease: o.gracePeriod, Log: log}
	if err = errors.Join(o.configureTLS(p), p.Open()); err != nil {
		return err
	}
	log.Info("listening for corosync-qdevice",
		"listen", p.Addr(), "cluster", p.Cluster, "witnesses", p.Witnesses, "grace_period", p.Lease)
	g, ctx := errgroup.WithContext(c.Context())
	g.Go(func() error { return p.Run(ctx) })
	g.Go(func() error { o.watchExpiry(ctx, log); return nil })
	return g.Wait()
}

// configureTLS validates the TLS flags, sets the proxy's TLS configuration, and takes the cluster
// name from the common name of the certificate. The certificate is read again for each connection,
// so that it can be replaced without a restart. With --plaintext, the proxy is left unchanged.
func (o *proxyOptions) configureTLS(p *proxy.Proxy) error {
	hasTLSFlag := o.ca != "" || o.cert != "" || o.key != ""
	switch {
	case o.plaintext && hasTLSFlag:
		return errors.New("--plaintext cannot be combined with --ca, --cert or --key")
	case o.plaintext:
		return nil
	case o.ca == "" || o.cert == "" || o.key == "":
		return errors.New("--ca, --cert and --key are required. To export these files on a cluster node, " +
			"see docs/guides/pacemaker.md")
	}
	ca, caErr := readCert(o.ca)
	pair, err := tls.LoadX509KeyPair(o.cert, o.key)
	if err = errors.Join(caErr, err); err != nil {
		return fmt.Errorf("cannot load the files in --ca, --cert and --key: %w", err)
	}
	name := pair.Leaf.Subject.CommonName
	if o.cluster != "" && o.cluster != name {
		return fmt.Errorf("the certificate in %s belongs to cluster %q. However, --cluster is %q. Correct --cluster "+
			"or --cert", o.cert, name, o.cluster)
	}
	pool := x509.NewCertPool()
	pool.AddCert(ca)
	if _, err := pair.Leaf.Verify(x509.VerifyOptions{
		Roots: pool, CurrentTime: pair.Leaf.NotAfter, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	}); err != nil {
		return fmt.Errorf("the witnesses would reject the certificate given with --cert. "+
			"The certificate in %s cannot be verified with the CA in %s: %w", o.cert, o.ca, err)
	}
	p.Cluster = name
	p.TLS = client.TLSConfig(pool, pair, func(s string) { p.Log.Warn(s) })
	p.TLS.Certificates = nil
	p.TLS.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		current, err := tls.LoadX509KeyPair(o.cert, o.key)
		return &current, err
	}
	return nil
}

const expiryWarning = 90 * 24 * time.Hour

// watchExpiry logs a daily warning if the certificate expires within expiryWarning.
func (o *proxyOptions) watchExpiry(ctx context.Context, log *slog.Logger) {
	tick := time.NewTicker(24 * time.Hour)
	defer tick.Stop()
	for o.cert != "" {
		if cert, err := readCert(o.cert); err != nil {
			log.Warn("cannot read the corosync cluster's certificate (--cert) to check when it expires", "err", err)
		} else if time.Until(cert.NotAfter) < expiryWarning {
			log.Warn("the corosync cluster's certificate (--cert) has expired or expires soon, and must be replaced",
				"file", o.cert, "expires", cert.NotAfter)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// readCert reads a certificate in PEM or DER.
func readCert(path string) (*x509.Certificate, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	// NSS exports DER. OpenSSL exports PEM, with text and keys around the certificate.
	for block, rest := pem.Decode(raw); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			raw = block.Bytes
			break
		}
	}
	cert, err := x509.ParseCertificate(raw)
	if err != nil {
		return nil, fmt.Errorf("%s contains no valid certificate: %w", path, err)
	}
	return cert, nil
}
