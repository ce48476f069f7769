// Package notify delivers the notifications that are pending in an [alert.State]. It makes no
// decisions: that state already says which receiver gets which notification.
//
// A [Notifier] runs delivery workers for each receiver. A worker builds a message, passes it to the
// receiver's driver on this or another witness, and records the delivery. Delivery is at least
// once: if a Raft leader fails between sending and recording, the message is sent again with the
// same key.
//
// Start reading at [Notifier.Run]. The user guide is docs/guides/alerts.md.
package notify
