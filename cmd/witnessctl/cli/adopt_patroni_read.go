package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/cluster/adopt"
	"github.com/quorate/quorate/witness/manifest"
)

// patroniAPIOptions are the TLS files for Patroni's REST API.
type patroniAPIOptions struct {
	ca, cert, key string
}

func (o *patroniAPIOptions) addFlags(c *cobra.Command) {
	c.Flags().StringVar(&o.ca, "patroni-ca", "", "CA certificate file of Patroni's REST API")
	c.Flags().StringVar(&o.cert, "patroni-cert", "", "client certificate file for Patroni's REST API")
	c.Flags().StringVar(&o.key, "patroni-key", "", "private key file of --patroni-cert")
}

// newHTTPClient returns an HTTP client for Patroni's REST API that uses the configured TLS files.
func (o *patroniAPIOptions) newHTTPClient() (*http.Client, error) {
	config := &tls.Config{}
	if o.ca != "" {
		pem, err := os.ReadFile(o.ca)
		if err != nil {
			return nil, fmt.Errorf("cannot read the file given with --patroni-ca: %w", err)
		}
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("--patroni-ca: %s contains no PEM certificate", o.ca)
		}
	}
	if o.cert != "" || o.key != "" {
		cert, err := tls.LoadX509KeyPair(o.cert, cmp.Or(o.key, o.cert))
		if err != nil {
			return nil, fmt.Errorf("cannot load the client certificate from --patroni-cert and --patroni-key: %w", err)
		}
		config.Certificates = []tls.Certificate{cert}
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: config, DisableKeepAlives: true}
	return &http.Client{Timeout: attemptTimeout, Transport: transport}, nil
}

// readPatroniCluster returns the Patroni cluster that the arguments describe.
func (o *adoptOptions) readPatroniCluster(ctx context.Context) (*adopt.Cluster, error) {
	if len(o.sources) == 1 && strings.Contains(o.sources[0], "://") {
		return o.readAPI(ctx, o.sources[0])
	}
	var members []adopt.Source
	var errs []error
	for _, name := range o.sources {
		sources, err := readPatroniSource(name)
		members = append(members, sources...)
		errs = append(errs, err)
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return adopt.ParsePatroniFilesInNamespace(members, o.namespace)
}

// readPatroniSource returns the configuration of each member in a file or a directory.
func readPatroniSource(name string) ([]adopt.Source, error) {
	if !isDirectory(name) {
		data, err := os.ReadFile(name)
		return []adopt.Source{{Name: name, Data: data}}, err
	}
	entries, err := os.ReadDir(name)
	if err != nil {
		return nil, err
	}
	var files []adopt.Source
	for _, entry := range entries {
		file := filepath.Join(name, entry.Name())
		if !slices.Contains([]string{".yml", ".yaml"}, filepath.Ext(file)) || isDirectory(file) {
			continue
		}
		data, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		files = append(files, adopt.Source{Name: file, Data: data})
	}
	return adopt.SourcesFromPatroniDir(name, files)
}

func isDirectory(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.IsDir()
}

// readAPI reads the cluster from the REST API of any member.
func (o *adoptOptions) readAPI(ctx context.Context, address string) (*adopt.Cluster, error) {
	base, err := url.Parse(address)
	if err != nil {
		return nil, err
	}
	base.Path = strings.TrimSuffix(base.Path, "/patroni") // Patroni publishes its URL with this path.
	client, err := o.patroniAPI.newHTTPClient()
	if err != nil {
		return nil, err
	}
	var bodies [3][]byte
	for i, path := range []string{"cluster", "patroni", "config"} {
		if bodies[i], err = getBody(ctx, client, base.JoinPath(path)); err != nil {
			advice := "Check the URL, and whether the API uses HTTPS"
			if base.Scheme == "https" {
				advice = "For a private CA, add --patroni-ca. For mTLS, add --patroni-cert and --patroni-key"
			}
			return nil, fmt.Errorf("cannot read Patroni's REST API. %s.\nCause: %w", advice, err)
		}
	}
	return adopt.ParsePatroniResponses(bodies[0], bodies[1], bodies[2], o.namespace)
}

// getBody returns a JSON response with its control characters escaped. It ignores the status, which
// Patroni uses to report the member's role.
func getBody(ctx context.Context, client *http.Client, u *url.URL) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, err
	}
	res, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, manifest.MaxBytes))
	return escape.JSONStrings(body), err
}

// resolveHosts replaces host names by IP addresses, because the witnesses must be able to probe a
// host while DNS is down. given has the addresses from --host-address.
func resolveHosts(ctx context.Context, found *adopt.Cluster, given map[string]string) error {
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(given)) {
		if found.Host(name) == nil {
			errs = append(errs,
				fmt.Errorf("--host-address: the cluster has no host %s. Use --dry-run to list its hosts", name))
		}
		if _, err := netip.ParseAddr(given[name]); err != nil {
			errs = append(errs, fmt.Errorf("--host-address: %q is not an IP address", given[name]))
		}
	}
	for i := range found.Config.Hosts {
		h := &found.Config.Hosts[i]
		if address, ok := given[h.Name]; ok {
			h.Addresses = []string{address}
			continue
		}
		addresses, err := lookupHost(ctx, h.Addresses[0])
		if err != nil {
			errs = append(errs, fmt.Errorf("the IP address of %s is unknown. Add --host-address %s=IP.\nCause: %w",
				h.Addresses[0], h.Name, err))
			continue
		}
		h.Addresses = addresses
	}
	return errors.Join(errs...)
}

// lookupHost returns the addresses of a name at which other machines can reach the host.
func lookupHost(ctx context.Context, name string) ([]string, error) {
	if _, err := netip.ParseAddr(name); err == nil {
		return []string{name}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", name)
	if err != nil {
		return nil, err
	}
	var addresses []string
	for _, ip := range ips {
		if ip.IsGlobalUnicast() {
			addresses = append(addresses, ip.Unmap().String())
		}
	}
	if len(addresses) == 0 {
		return nil, fmt.Errorf("the host name resolves only to local addresses, which the witnesses cannot reach: %v",
			ips)
	}
	slices.Sort(addresses)
	return slices.Compact(addresses), nil
}
