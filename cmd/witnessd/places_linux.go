package main

import "golang.org/x/sys/unix"

// machineRoom returns how many files this process may open, and the bytes of memory of its machine.
func machineRoom() (files, memory uint64) {
	var limit unix.Rlimit
	var info unix.Sysinfo_t
	_, _ = unix.Getrlimit(unix.RLIMIT_NOFILE, &limit), unix.Sysinfo(&info) // they fail for bad pointers only
	return limit.Cur, uint64(info.Totalram) * uint64(info.Unit)
}
