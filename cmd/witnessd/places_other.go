//go:build !linux

package main

func machineRoom() (files, memory uint64) { return 8192, 1 << 30 }
