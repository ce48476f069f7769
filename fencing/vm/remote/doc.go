// Package remote runs the VM drivers in the separate program witness-vmfence, which keeps their
// client libraries out of the witness. [Open] returns the device that the witness uses, and [Serve]
// is the other end.
//
// All devices of a witness share one child process. It starts at the first call, and ends when it
// has been idle for some minutes or when the witness exits. Requests and responses are lines of JSON
// on its standard input and output, so secrets appear in neither its arguments nor its environment.
//
// These rules keep the second process from weakening a power-off:
//
//   - A deadline is sent as a point in time. A request that waits in the pipe, because one of the
//     processes is suspended, therefore expires at the same moment as in the caller.
//   - Off and On return only after the child has responded or has been killed. No command is sent
//     after the caller has gone on.
//   - A child that crashes or hangs causes an error, and never a reading. The next call replaces it.
//   - A driver loses its memory with the child. The device then reports an error once, and does not
//     report Off until the new child has repeated the power-off.
package remote
