// Package patroni is the kind of cluster that unmodified Patroni runs, with the witnesses as its etcd. It reads members, positions
// and settings from Patroni's own keys, and decides when a lost primary is powered off. It chooses no successor: Patroni's
// members race for the key, by rules that eligibility/ has, to know whether anybody could win.
//
// Start at [Kind.Judge]; keys.go has what is read, roles.go whom DNS names.
package patroni
