// Package vip tests the virtual IP addresses of witness-agent with real Redis, Patroni and corosync
// clusters, and compares them with vip-manager and with DNS.
package vip
