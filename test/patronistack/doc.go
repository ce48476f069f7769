// Package patronistack tests Quorate with the programs that usually surround Patroni: systemd,
// etcd, HAProxy, PgBouncer and vip-manager. Its layouts are modeled on Autobase, Pigsty and
// Percona's guide. See docs/dev/testing.md.
package patronistack
