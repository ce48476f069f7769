//go:build linux

package pid1

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"

	"go.yaml.in/yaml/v3"
)

// qnetdDir is the directory on the boot partition that holds quorum device certificates from an
// external CA.
const qnetdDir = "qnetd"

// qnetdFiles are the files that a witness needs. The private key of the CA is not among them.
var qnetdFiles = []string{"ca.crt", "server.crt", "server.key"}

const qnetdPort = "5403"

// copyQnetd copies qnetdFiles from a directory to the configuration directory of the witness. It
// copies nothing unless it can read all of them.
func copyQnetd(from string) error {
	var errs []error
	files := map[string][]byte{}
	for _, name := range qnetdFiles {
		raw, err := os.ReadFile(filepath.Join(from, name))
		files[name] = raw
		errs = append(errs, err)
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("cannot import the directory `%s` from the boot partition. It must contain the files %s "+
			"(see docs/guides/pacemaker.md). Cause: %w",
			qnetdDir, strings.Join(qnetdFiles, ", "), err)
	}
	for _, name := range qnetdFiles {
		errs = append(errs, writeWitnessFile(configDir, filepath.Join(qnetdDir, name), files[name]))
	}
	return errors.Join(errs...)
}

// enableQnetd configures witnessd as a corosync quorum device if the certificates have been
// imported, and the configuration has no qnetd section yet.
func enableQnetd() error {
	if !fileExists(configDir, qnetdDir, qnetdFiles[len(qnetdFiles)-1]) {
		return nil
	}
	raw, err := readWitnessFile(configDir, witnessConfigName)
	if err != nil {
		return err
	}
	section, err := missingQnetdConfig(raw)
	if err != nil || section == nil {
		return err
	}
	return writeWitnessFile(configDir, witnessConfigName, append(raw, section...))
}

// missingQnetdConfig returns the qnetd section to append to a witnessd configuration, which listens
// on the same host as the HTTP API. It returns nil if the configuration already has such a section.
func missingQnetdConfig(config []byte) ([]byte, error) {
	var c struct {
		HTTP  listenSection `yaml:"http"`
		Qnetd yaml.Node     `yaml:"qnetd"`
	}
	if err := yaml.Unmarshal(config, &c); err != nil || !c.Qnetd.IsZero() {
		return nil, err
	}
	host, _, err := net.SplitHostPort(c.HTTP.Listen)
	if err != nil {
		return nil, err
	}
	filePath := func(i int) string { return filepath.Join(etcDir, qnetdDir, qnetdFiles[i]) }
	listen := net.JoinHostPort(host, qnetdPort)
	clientCA := filePath(0)
	cert := filePath(1)
	key := filePath(2)
	return fmt.Appendf(nil, "\nqnetd: {listen: %q, client_ca: %s, cert: %s, key: %s}\n",
		listen, clientCA, cert, key), nil
}
