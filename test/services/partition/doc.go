// Package partition tests partition and delay drills with a real Patroni cluster, witness-agent and
// nftables.
package partition
