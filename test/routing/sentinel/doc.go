// Package sentinel tests the Sentinel port of the witnesses with unmodified go-redis, ioredis,
// node-redis and redis-py, and compares the port with a real Sentinel.
package sentinel
