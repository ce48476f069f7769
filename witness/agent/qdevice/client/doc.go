// Package client implements the client side of the qnetd protocol: the handshake with TLS, and
// sending and receiving messages. It does not decide what to do with a vote. test/qdevice and
// witness/agent/qdevice/proxy each have their own logic for that.
//
// Call [Handshake], and then [Conn.Init].
package client
