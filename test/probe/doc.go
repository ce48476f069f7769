// Package probe observes a PostgreSQL cluster during a failover, both as its clients see it and
// directly on its hosts:
//
//   - [WriteProbe] continuously inserts numbered rows on the primary, which it finds through DNS or
//     in a list of hosts. The gaps between the rows are the write outages. At the end, it reports
//     the acknowledged rows that were lost.
//   - [SplitBrainProbe] tries to write on every host separately, through a Unix socket that also
//     works when the host is isolated. [Conflicts] finds the instants at which two hosts accepted
//     writes.
//   - [DNSProbe] polls DNS servers, and records when each server changed its answer.
package probe
