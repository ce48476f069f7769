// Package proxy runs on a cluster node, between the local corosync-qdevice and the witnesses. When
// a witness fails, the proxy keeps qdevice's connection open and moves the session to another
// witness. A node that depends on the vote of the quorum device therefore does not lose quorum in
// the meantime.
//
// The proxy never provides quorum on its own. Four rules ensure that:
//
//   - Every vote that qdevice receives was given by a witness in this session. A NACK is forwarded
//     at once, even from a witness that the proxy is leaving.
//   - The proxy replies to an echo request from qdevice only if a witness has confirmed the session
//     within the lease, counted from when the confirmed request was sent. When the lease expires,
//     the proxy closes qdevice's connection, and qdevice casts a NACK.
//   - The heartbeat interval that is announced to the witnesses ([UpstreamHeartbeat]) covers the
//     time for which qdevice keeps its vote if the proxy stops at the worst moment. The witnesses
//     wait longer than twice that interval before they give the vote to other nodes.
//   - The vote outlives a connection only if the witness has promised to keep it reserved
//     ([wire.OptHold]). Without that promise, the vote ends with the connection.
//
// [Core] contains all logic and no sockets: it takes events and the time, and returns actions.
// [Proxy] performs those actions. Start reading at [Core.Step]. local.go handles qdevice, and
// link.go handles the witnesses. "Upstream" means toward a witness.
package proxy
