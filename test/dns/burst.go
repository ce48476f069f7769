package dns

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"runtime"
	"slices"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const burstMax = 32 // burstMax is the maximum number of datagrams in one system call.

// Burst is a DNS load generator with one UDP socket. It keeps a number of queries outstanding and
// sends them in bursts, so that the server limits the rate and the client does not.
type Burst struct {
	// Addr is the IPv4 address and port of the server.
	Addr netip.AddrPort
	// Packets are the queries in wire format. They are sent in rotation.
	Packets [][]byte
	// Outstanding is the maximum number of unanswered queries.
	Outstanding int
	CPU         int // CPU is the core that the client runs on, or -1 for any.
	// Check, if set, validates each reply. query is an index into Packets. An error ends the run.
	Check func(query int, reply []byte) error
}

// Result holds the query counts, the duration and the latency percentiles of a run.
type Result struct {
	Sent, Answered int
	Duration       time.Duration
	P50, P99       time.Duration
}

// mmsghdr is the struct mmsghdr of the Linux system calls sendmmsg and recvmmsg.
type mmsghdr struct {
	hdr unix.Msghdr
	len uint32
	_   [4]byte
}

// Run sends queries for the given time and returns the measurements. Outstanding queries count as
// lost after 200 ms without any reply.
func (b *Burst) Run(length time.Duration) (Result, error) {
	runtime.LockOSThread()
	// A thread that stays locked exits with its goroutine, which kills the servers that it has
	// started.
	defer runtime.UnlockOSThread()
	if b.CPU >= 0 {
		var before, set unix.CPUSet
		if err := unix.SchedGetaffinity(0, &before); err != nil {
			return Result{}, err
		}
		defer func() { _ = unix.SchedSetaffinity(0, &before) }() // Restore the previous affinity.
		set.Set(b.CPU)
		if err := unix.SchedSetaffinity(0, &set); err != nil {
			return Result{}, err
		}
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return Result{}, err
	}
	defer unix.Close(fd)
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, 1<<21); err != nil {
		return Result{}, err
	}
	if err := unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Usec: 200_000}); err != nil {
		return Result{}, err
	}
	if err := unix.Connect(fd, &unix.SockaddrInet4{Port: int(b.Addr.Port()), Addr: b.Addr.Addr().As4()}); err != nil {
		return Result{}, err
	}
	return b.exchangeBursts(fd, length)
}

// exchangeBursts sends queries on the connected socket fd until length has passed, and returns when
// no query is outstanding any more.
func (b *Burst) exchangeBursts(fd int, length time.Duration) (Result, error) {
	var (
		receiveHeaders, sendHeaders [burstMax]mmsghdr
		receiveVectors, sendVectors [burstMax]unix.Iovec
		replies                     [burstMax][1500]byte
		queries                     [burstMax][512]byte
		sentAt                      [1 << 16]time.Duration
		packetIndexByID             [1 << 16]uint8
		latencies                   []time.Duration
		result                      Result
		id                          uint16
		outstanding                 int
	)
	for i := range burstMax {
		receiveVectors[i] = unix.Iovec{Base: &replies[i][0], Len: uint64(len(replies[i]))}
		receiveHeaders[i].hdr = unix.Msghdr{Iov: &receiveVectors[i], Iovlen: 1}
		sendVectors[i] = unix.Iovec{Base: &queries[i][0]}
		sendHeaders[i].hdr = unix.Msghdr{Iov: &sendVectors[i], Iovlen: 1}
	}
	began := time.Now()
	for {
		now := time.Since(began)
		if now >= length && outstanding == 0 {
			break
		}
		// Send only when a whole burst fits, so that servers can read many datagrams in one call.
		burstSize := min(b.Outstanding-outstanding, burstMax)
		if burstSize >= min(b.Outstanding, burstMax) && now < length {
			for i := range burstSize {
				id++
				packetIndex := int(id) % len(b.Packets)
				n := copy(queries[i][:], b.Packets[packetIndex])
				binary.BigEndian.PutUint16(queries[i][:], id)
				sendVectors[i].Len = uint64(n)
				sentAt[id] = now
				packetIndexByID[id] = uint8(packetIndex)
			}
			headers := unsafe.Pointer(&sendHeaders[0])
			count := uintptr(burstSize)
			n, _, errno := syscall.Syscall6(unix.SYS_SENDMMSG, uintptr(fd), uintptr(headers), count, 0, 0, 0)
			if errno != 0 && !errors.Is(errno, unix.ECONNREFUSED) {
				return result, fmt.Errorf("sendmmsg: %w", errno)
			}
			if errno == 0 {
				result.Sent += int(n)
				outstanding += int(n)
			}
		}
		headers := unsafe.Pointer(&receiveHeaders[0])
		n, _, errno := syscall.Syscall6(unix.SYS_RECVMMSG, uintptr(fd), uintptr(headers), burstMax, unix.MSG_WAITFORONE,
			0, 0)
		switch errno {
		case 0:
		case unix.EAGAIN:
			outstanding = 0 // The read timed out, so the outstanding queries are lost.
			continue
		case unix.EINTR, unix.ECONNREFUSED:
			continue
		default:
			return result, fmt.Errorf("recvmmsg: %w", errno)
		}
		now = time.Since(began)
		for i := range int(n) {
			reply := replies[i][:receiveHeaders[i].len]
			if len(reply) < 12 {
				return result, fmt.Errorf("reply of %d bytes", len(reply))
			}
			replyID := binary.BigEndian.Uint16(reply)
			latencies = append(latencies, now-sentAt[replyID])
			if b.Check != nil {
				if err := b.Check(int(packetIndexByID[replyID]), reply); err != nil {
					return result, err
				}
			}
		}
		result.Answered += int(n)
		outstanding = max(0, outstanding-int(n))
	}
	result.Duration = time.Since(began)
	slices.Sort(latencies)
	if n := len(latencies); n > 0 {
		result.P50 = latencies[n/2]
		result.P99 = latencies[n*99/100]
	}
	return result, nil
}
