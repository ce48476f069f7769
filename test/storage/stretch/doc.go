// Package stretch tests the storage checks with real witnesses and agents, against real GlusterFS
// and against real Ceph in stretch mode. It uses the files in examples/stretch-storage.
package stretch
