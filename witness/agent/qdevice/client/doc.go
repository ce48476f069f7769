// Package client is the client's side of the qnetd protocol: the handshake with
// TLS, and messages on a connection. What a client then does with a vote is not
// in here; test/qdevice and witness/agent/qdevice/proxy have their own answers.
//
// Start with [Handshake], then [Conn.Init].
package client
