// Package valkey runs the driver for Valkey and Redis with the real servers: Valkey where this Debian has it, else Redis.
package valkey
