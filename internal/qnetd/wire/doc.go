// Package wire encodes and decodes the protocol between corosync-qdevice and corosync-qnetd. It
// covers every message and option of version 3.0.3 in both directions, byte for byte.
//
// A message starts with a header of six bytes: the type (u16) and the length of the body (u32). The
// body is a list of options, each with a number (u16), a length (u16) and a value. Integers are big
// endian. Options may come in any order, and unknown options are skipped. A repeated option is an
// error, except for [OptNodeInfo], which is repeated to form a list.
//
// [Decode] is as strict as corosync-qnetd. A value out of range, a wrong length or a truncated
// option is an error in any message. [Append] encodes every message that Decode accepts so that it
// decodes to the same value.
//
// The package does not implement sessions. [CodeOf] tells a receiver which error code
// corosync-qnetd would send, and the receiver decides whether to respond at all. A client that
// receives a server error exits permanently.
//
// Start reading with message.go, which lists the messages in the order of a session.
package wire
