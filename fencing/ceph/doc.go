// Package ceph fences a host from a Ceph cluster by adding its addresses to the OSD blocklist.
//
// The host keeps running, so the evidence is [fencing.EvidenceStorage]. The device reads On if no
// address is blocklisted, and Off once the whole cluster enforces a lasting entry for every address.
// Start at [Device]. The file confirm.go decides when the entries are enforced, and sessions.go
// detects wrong addresses. The script helper.py calls Ceph's libraries, on the witness or over SSH.
package ceph
