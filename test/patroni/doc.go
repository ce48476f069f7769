// Package patroni runs Debian's unmodified Patroni and PostgreSQL in a test environment, on three
// database hosts that each have a BMC. Patroni's store is either a real three-node etcd or three
// witnesses.
//
// The integration tests, which need the build tag integration and root, cover the failovers that
// Quorate promises. The benchmarks measure the same fault on both stores in one run.
package patroni
