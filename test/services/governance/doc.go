// Package governance tests data residency on a real Patroni cluster, and change review on real
// witnesses.
package governance
