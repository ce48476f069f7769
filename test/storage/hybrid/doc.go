// Package hybrid tests examples/hybrid-file-service with real witnesses, agents, systemd, Samba,
// OpenSSH and rsync on a simulated WAN. The example is installed by its own script. There are two
// differences: simulated BMCs replace the fence devices, and the agents have `reset: none`, because
// the gateways are containers.
package hybrid
