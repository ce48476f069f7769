// Package cephfence tests the fence driver ceph against a real Ceph cluster with clients that write
// continuously. The tests need the build tag integration.
package cephfence
