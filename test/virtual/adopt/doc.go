// Package adopt tests how `witnessctl cluster adopt` and `witnessctl config validate --online` treat
// virtual machines. It uses real witnesses, Patroni, Redis and witness-vmfence, and a fake Proxmox VE.
package adopt
