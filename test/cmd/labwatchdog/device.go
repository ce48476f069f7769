//go:build linux

package main

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"golang.org/x/sys/unix"
)

// The operations and structure sizes of the FUSE protocol, from linux/fuse.h.
const (
	opForget    = 2
	opGetattr   = 3
	opOpen      = 14
	opWrite     = 16
	opRelease   = 18
	opFlush     = 25
	opInit      = 26
	opInterrupt = 36
	opIoctl     = 39

	inHeaderSize  = 40
	outHeaderSize = 16
	writeInSize   = 40
	ioctlInSize   = 32

	protocolMajor = 7
	protocolMinor = 31
	maxWrite      = 4096
	openDirectIO  = 1
)

const defaultTimeout = 60

var byteOrder = binary.NativeEndian

// device is a FUSE file system that consists of one watchdog.
type device struct {
	fuse    int
	timer   io.Writer // timer receives commands in the protocol of lab.Watchdog.
	seconds uint32
}

// serve answers requests until an error occurs.
func (d *device) serve() error {
	request := make([]byte, 64<<10)
	for {
		n, err := unix.Read(d.fuse, request)
		if errors.Is(err, unix.EINTR) {
			continue
		} else if err != nil {
			return fmt.Errorf("read a FUSE request: %w", err)
		}
		operation, id := byteOrder.Uint32(request[4:]), request[8:16]
		if operation == opForget || operation == opInterrupt {
			continue // These have no response.
		}
		body, errno := d.handle(operation, request[inHeaderSize:n])
		response := slices.Concat(encodeUint32s(uint32(outHeaderSize+len(body)), uint32(-int32(errno))), id, body)
		// ENOENT means that the caller was killed meanwhile.
		if _, err := unix.Write(d.fuse, response); err != nil && !errors.Is(err, unix.ENOENT) {
			return fmt.Errorf("write a FUSE response: %w", err)
		}
	}
}

// handle executes one FUSE operation with the request body in, and returns the response body.
func (d *device) handle(operation uint32, in []byte) ([]byte, unix.Errno) {
	switch operation {
	case opInit:
		out := make([]byte, 64)
		copy(out, encodeUint32s(protocolMajor, protocolMinor, 0, 0, 0, maxWrite))
		return out, 0
	case opGetattr:
		const inodeOffset, modeOffset = 16, 76
		out := make([]byte, 104)
		byteOrder.PutUint64(out[inodeOffset:], 1)
		copy(out[modeOffset:], encodeUint32s(unix.S_IFREG|0o600, 1))
		return out, 0
	case opOpen: // Opening a watchdog arms it.
		return d.sendToTimer(d.timeoutCommand(), encodeUint32s(0, 0, openDirectIO, 0))
	case opWrite:
		data, command := in[writeInSize:], "1"
		if bytes.Contains(data, []byte("V")) {
			command = "V"
		}
		return d.sendToTimer(command, encodeUint32s(uint32(len(data)), 0))
	case opIoctl:
		return d.ioctl(byteOrder.Uint32(in[12:]), in[ioctlInSize:])
	case opFlush, opRelease:
		return nil, 0
	}
	return nil, unix.ENOSYS
}

// ioctl executes an ioctl of the Linux watchdog API, and returns the body of the FUSE response.
func (d *device) ioctl(command uint32, argument []byte) ([]byte, unix.Errno) {
	success := encodeUint32s(0, 0, 0, 0)
	switch command {
	case unix.WDIOC_GETSUPPORT:
		identity := make([]byte, 32)
		copy(identity, "Emulated watchdog")
		return slices.Concat(success, encodeUint32s(unix.WDIOF_SETTIMEOUT|unix.WDIOF_MAGICCLOSE, 0), identity), 0
	case unix.WDIOC_SETTIMEOUT:
		d.seconds = byteOrder.Uint32(argument)
		return d.sendToTimer(d.timeoutCommand(), slices.Concat(success, encodeUint32s(d.seconds)))
	case unix.WDIOC_GETTIMEOUT:
		return slices.Concat(success, encodeUint32s(d.seconds)), 0
	case unix.WDIOC_KEEPALIVE:
		return d.sendToTimer("1", success)
	}
	return nil, unix.ENOTTY
}

func (d *device) timeoutCommand() string { return fmt.Sprintf("Ctimeout=%d\n", d.seconds) }

// sendToTimer sends a command to the timer. It returns the given response, or EIO if the write
// fails.
func (d *device) sendToTimer(command string, response []byte) ([]byte, unix.Errno) {
	if _, err := io.WriteString(d.timer, command); err != nil {
		return nil, unix.EIO
	}
	return response, 0
}

func encodeUint32s(fields ...uint32) (out []byte) {
	for _, field := range fields {
		out = byteOrder.AppendUint32(out, field)
	}
	return out
}
