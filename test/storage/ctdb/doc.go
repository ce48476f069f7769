// Package ctdb tests the files in examples/samba-ctdb with real ctdbd, smbd, agents and witnesses at
// three sites. One directory that all nodes share takes the place of the cluster file system.
package ctdb
