// Package sshpin configures SSH clients that accept only pinned host keys.
package sshpin

import (
	"bytes"
	"net"
	"slices"

	"golang.org/x/crypto/ssh"
)

// NewConfig returns a client configuration that accepts only hostKeys, which are in the wire format
// of RFC 4253. clientKey is a private key in PEM, or empty. errorf creates the errors for an invalid
// key and for a server with another key, none of which a retry can fix.
func NewConfig(
	user, clientKey string, hostKeys [][]byte, errorf func(string, ...any) error,
) (*ssh.ClientConfig, error) {
	client := &ssh.ClientConfig{
		User: user,
		HostKeyCallback: func(_ string, _ net.Addr, key ssh.PublicKey) error {
			if slices.ContainsFunc(hostKeys, func(pinned []byte) bool { return bytes.Equal(pinned, key.Marshal()) }) {
				return nil
			}
			return errorf("the SSH host key is not in `host_keys`. The server presented %s. If the server's key has "+
				"changed, update `host_keys`", ssh.FingerprintSHA256(key))
		},
	}
	// A server has keys of several types, and must be asked for one that is pinned.
	for _, pinned := range hostKeys {
		key, err := ssh.ParsePublicKey(pinned)
		if err != nil {
			return nil, errorf("`host_keys` contains an invalid key. Copy it again.\n%w", err)
		}
		algorithms := []string{key.Type()}
		if key.Type() == ssh.KeyAlgoRSA {
			algorithms = []string{ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256}
		}
		client.HostKeyAlgorithms = append(client.HostKeyAlgorithms, algorithms...)
	}
	if clientKey != "" {
		signer, err := ssh.ParsePrivateKey([]byte(clientKey))
		if err != nil {
			return nil, errorf("`client_key` must be an SSH private key without a passphrase")
		}
		client.Auth = append(client.Auth, ssh.PublicKeys(signer))
	}
	return client, nil
}
