//go:build linux

package pid1

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"go.yaml.in/yaml/v3"
)

// qnetdFolder on the boot partition holds quorum device certificates from an external CA.
const qnetdFolder = "qnetd"

// qnetdFiles are those that a witness needs. The key of the authority is not one.
var qnetdFiles = []string{"ca.crt", "server.crt", "server.key"}

const qnetdPort = "5403"

// copyQnetd takes the certificates over.
func copyQnetd(from string) error {
	var faults []error
	files := map[string][]byte{}
	for _, name := range qnetdFiles {
		raw, err := os.ReadFile(filepath.Join(from, name))
		files[name], faults = raw, append(faults, err)
	}
	if err := errors.Join(faults...); err != nil {
		return fmt.Errorf("the directory `%s` on the boot partition is incomplete. It must contain the files %v (see docs/guides/pacemaker.md). Cause: %w", qnetdFolder, qnetdFiles, err)
	}
	for _, name := range qnetdFiles {
		faults = append(faults, export(configDir, filepath.Join(qnetdFolder, name), files[name]))
	}
	return errors.Join(faults...)
}

// serveQnetd lets witnessd speak to corosync if it has the certificates for that.
func serveQnetd() error {
	if !there(configDir, qnetdFolder, qnetdFiles[len(qnetdFiles)-1]) {
		return nil
	}
	raw, err := readOwn(configDir, nodeName)
	if err != nil {
		return err
	}
	more, err := withQnetd(raw)
	if err != nil || more == nil {
		return err
	}
	return export(configDir, nodeName, append(raw, more...))
}

// withQnetd returns what a configuration of witnessd lacks to be a quorum device:
// nothing if its owner has written that part.
func withQnetd(config []byte) ([]byte, error) {
	var c struct {
		HTTP  listen    `yaml:"http"`
		Qnetd yaml.Node `yaml:"qnetd"`
	}
	if err := yaml.Unmarshal(config, &c); err != nil || !c.Qnetd.IsZero() {
		return nil, err
	}
	host, _, err := net.SplitHostPort(c.HTTP.Listen)
	if err != nil {
		return nil, err
	}
	in := func(i int) string { return filepath.Join(etcDir, qnetdFolder, qnetdFiles[i]) }
	return fmt.Appendf(nil, "\nqnetd: {listen: %q, client_ca: %s, cert: %s, key: %s}\n", net.JoinHostPort(host, qnetdPort), in(0), in(1), in(2)), nil
}
