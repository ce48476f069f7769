// Package valkey tests the agent's driver for Valkey and Redis with real servers. It uses Valkey if
// that is installed, and Redis otherwise.
package valkey
