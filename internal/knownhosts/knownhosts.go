// Package knownhosts parses the setting host_keys, which pins the keys of SSH servers.
package knownhosts

import (
	"encoding/base64"
	"fmt"
	"net"
	"strings"

	"github.com/quorate/quorate/internal/options"
)

// Keys holds the keys of each server, in the wire format of RFC 4253.
type Keys map[string][][]byte

// Parse reads lines in the format that ssh-keyscan prints, and records each invalid line in errs.
func Parse(errs *options.Errors, lines string) Keys {
	keys := Keys{}
	for i, line := range strings.Split(lines, "\n") {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		key, ok := decodeHostKey(fields)
		if !ok {
			errs.Add("host_keys: line %d must have the form HOST TYPE KEY, as ssh-keyscan prints it", i+1)
			continue
		}
		for name := range strings.SplitSeq(strings.ToLower(fields[0]), ",") {
			if !strings.HasPrefix(name, "[") {
				name = "[" + name + "]:22"
			}
			keys[name] = append(keys[name], key)
		}
	}
	return keys
}

// Require returns the keys of the server at a valid HOST:PORT address. If there are none, it records
// an error that refers to the server as label.
func (k Keys) Require(errs *options.Errors, address, label string) [][]byte {
	name, port, _ := net.SplitHostPort(address)
	keys := k[fmt.Sprintf("[%s]:%s", name, port)]
	if len(keys) == 0 {
		errs.Add("host_keys: there is no SSH host key for %s. "+
			"Add the output of `ssh-keyscan -t ed25519 -p %s %s`", label, port, name)
	}
	return keys
}

// decodeHostKey returns the key from the fields of a known_hosts line. A key starts with its own
// type, which must equal the type in the line.
func decodeHostKey(fields []string) (key []byte, ok bool) {
	if len(fields) < 3 {
		return nil, false
	}
	const lengthSize = 4
	key, err := base64.StdEncoding.DecodeString(fields[2])
	return key, err == nil && len(key) > lengthSize && strings.HasPrefix(string(key[lengthSize:]), fields[1])
}
