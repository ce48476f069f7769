package fakelibvirt

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"io"
	"net"
	"strings"
	"time"
)

// Procedure is the number of a call in libvirt's remote protocol.
type Procedure uint32

// These are the procedures that the fake implements.
const (
	ConnectOpen         Procedure = 1
	ConnectClose        Procedure = 2
	Destroy             Procedure = 12
	GetXMLDesc          Procedure = 14
	GetAutostart        Procedure = 15
	LookupByUUID        Procedure = 24
	GetHostname         Procedure = 59
	AuthList            Procedure = 66
	IsPersistent        Procedure = 151
	GetLibVersion       Procedure = 157
	HasManagedSaveImage Procedure = 183
	ManagedSaveRemove   Procedure = 184
	CreateWithFlags     Procedure = 196
	GetState            Procedure = 212
	ListAllDomains      Procedure = 273
	InterfaceAddresses  Procedure = 353
)

// ErrorCode is a value of virErrorNumber.
type ErrorCode uint32

// These are the errors that the fake returns.
const (
	InternalError    ErrorCode = 1
	NoDomain         ErrorCode = 42
	OperationInvalid ErrorCode = 55
	AccessDenied     ErrorCode = 88
)

var errorMessages = map[ErrorCode]string{
	InternalError: "internal error", NoDomain: "Domain not found",
	OperationInvalid: "Requested operation is not valid", AccessDenied: "access denied",
}

// Fault describes what goes wrong with one call. The zero value is no fault.
type Fault struct {
	RequestDelay  time.Duration // RequestDelay passes before the call is executed.
	ResponseDelay time.Duration // ResponseDelay passes afterwards, and so makes the response stale.
	Error         ErrorCode     // Error, if it is not zero, is returned instead of executing the call.
	LoseResponse  bool          // LoseResponse closes the connection after the call was executed.
}

// A message starts with seven 32-bit fields: length, program, version, procedure, type, serial
// number and status.
const (
	headerSize      = 28
	procedureOffset = 12
	typeOffset      = 16
	statusOffset    = 24
	maxMessageSize  = 1 << 16

	typeReply   = 1
	statusError = 1

	forceBootFlag = 8
	// lateWriteDelay is how long after a destroy the blocked storage completes a write.
	lateWriteDelay = 2 * time.Minute
)

var rawUUID, _ = hex.DecodeString(strings.ReplaceAll(UUID, "-", ""))

// Serve accepts unencrypted connections in the background, until the cluster is closed.
func (h *Host) Serve(listener net.Listener) {
	c := h.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	c.listeners = append(c.listeners, listener)
	c.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			c.Go(func() { h.serveConn(conn) })
		}
	})
}

// serveConn responds to the calls of one client, in order. Only a lookup that waits for a destroy
// lets later calls pass.
func (h *Host) serveConn(conn net.Conn) {
	defer conn.Close()
	c := h.cluster
	c.mu.Lock()
	isDown := time.Now().Before(h.downUntil)
	h.conns = append(h.conns, conn)
	c.mu.Unlock()
	for !isDown {
		header, arguments, ok := readMessage(conn)
		if !ok {
			return
		}
		procedure := Procedure(binary.BigEndian.Uint32(header[procedureOffset:]))
		var fault Fault
		if h.Intercept != nil {
			fault = h.Intercept(procedure)
		}
		if !c.Sleep(fault.RequestDelay) {
			return
		}
		respond := func() {
			var results []byte
			code := fault.Error
			if code == 0 {
				results, code = h.executeCall(procedure, arguments)
			}
			if !c.Sleep(fault.ResponseDelay) || fault.LoseResponse {
				_ = conn.Close() // The client may have closed it.
			}
			_, _ = conn.Write(encodeReply(header, results, code)) // After an error, the next read fails too.
		}
		if procedure == LookupByUUID && h.isDestroying() {
			c.Go(respond)
		} else {
			respond()
		}
	}
}

func (h *Host) isDestroying() bool {
	h.cluster.mu.Lock()
	defer h.cluster.mu.Unlock()
	return h.isLocked()
}

func readMessage(conn net.Conn) (header, arguments []byte, ok bool) {
	header = make([]byte, headerSize)
	_, err := io.ReadFull(conn, header)
	size := binary.BigEndian.Uint32(header)
	if err != nil || size < headerSize || size > maxMessageSize {
		return nil, nil, false
	}
	arguments = make([]byte, size-headerSize)
	_, err = io.ReadFull(conn, arguments)
	return header, arguments, err == nil
}

// encodeReply returns the reply to the call with the given header, which it modifies.
func encodeReply(header, results []byte, code ErrorCode) []byte {
	if code != 0 {
		const fromQEMU, isPresent, levelError = 10, 1, 2
		binary.BigEndian.PutUint32(header[statusOffset:], statusError)
		results = appendString(appendNumbers(nil, uint32(code), fromQEMU, isPresent), errorMessages[code])
		results = appendNumbers(results, levelError, 0, 0, 0, 0, 0, 0, 0)
	}
	binary.BigEndian.PutUint32(header, uint32(headerSize+len(results)))
	binary.BigEndian.PutUint32(header[typeOffset:], typeReply)
	return append(header, results...)
}

func appendNumbers(to []byte, numbers ...uint32) []byte {
	for _, n := range numbers {
		to = binary.BigEndian.AppendUint32(to, n)
	}
	return to
}

// appendString appends a string in XDR: its length, its bytes, and padding to a multiple of four.
func appendString(to []byte, text string) []byte {
	to = append(appendNumbers(to, uint32(len(text))), text...)
	return append(to, make([]byte, -len(text)&3)...)
}

func encodeBool(value bool) []byte {
	if value {
		return appendNumbers(nil, 1)
	}
	return appendNumbers(nil, 0)
}

// waitUntil releases the cluster's lock until *end has passed. Other goroutines may change *end in
// the meantime. It returns false if the cluster was closed.
func (h *Host) waitUntil(end *time.Time) bool {
	isOpen := true
	for isOpen && time.Now().Before(*end) {
		remaining := time.Until(*end)
		h.cluster.mu.Unlock()
		isOpen = h.cluster.Sleep(remaining)
		h.cluster.mu.Lock()
	}
	return isOpen
}

// executeCall returns the encoded results of a call, or its error.
func (h *Host) executeCall(procedure Procedure, arguments []byte) ([]byte, ErrorCode) {
	h.cluster.mu.Lock()
	defer h.cluster.mu.Unlock()
	if !h.waitUntil(&h.silenceUntil) {
		return nil, InternalError
	}
	switch procedure {
	case AuthList:
		return appendNumbers(nil, 1, 0), 0 // The only method is "none".
	case ConnectOpen, ConnectClose:
		return nil, 0
	case GetLibVersion:
		if h.isOld {
			return appendNumbers(nil, 0, 9_000_000), 0
		}
		return appendNumbers(nil, 0, 12_008_000), 0
	case GetHostname:
		return appendString(nil, h.Name+".example.org"), 0
	}
	if !h.waitUntil(&h.lockedUntil) {
		return nil, InternalError
	}
	exists := h.defined || h.process != nil
	if procedure == ListAllDomains && !exists {
		return appendNumbers(nil, 0, 0), 0
	}
	if !exists || (procedure != ListAllDomains && !bytes.Contains(arguments, rawUUID)) {
		return nil, NoDomain
	}
	return h.executeDomainCall(procedure, arguments)
}

// executeDomainCall executes a call about the VM, which exists on this hypervisor.
func (h *Host) executeDomainCall(procedure Procedure, arguments []byte) ([]byte, ErrorCode) {
	domain := appendNumbers(append(appendString(nil, h.vmName), rawUUID...), 1)
	switch procedure {
	case LookupByUUID:
		return domain, 0
	case ListAllDomains:
		return appendNumbers(append(appendNumbers(nil, 1), domain...), 1), 0
	case GetXMLDesc:
		return appendString(nil, "<domain/>"), 0
	case InterfaceAddresses:
		return appendNumbers(nil, 0), 0 // The VM has no network interface.
	case GetState:
		if h.process != nil {
			return appendNumbers(nil, h.process.state, reasonUnknown), 0
		}
		return appendNumbers(nil, stateShutOff, h.reason), 0
	case GetAutostart:
		return encodeBool(h.autostart), 0
	case IsPersistent:
		return encodeBool(h.defined), 0
	case HasManagedSaveImage:
		return encodeBool(h.image != nil), 0
	case ManagedSaveRemove:
		h.recordEvent("client removes the managed save image")
		h.removeImage()
		return nil, 0
	case CreateWithFlags:
		h.recordEvent("client starts the VM")
		if arguments[len(arguments)-1]&forceBootFlag != 0 {
			h.removeImage()
		}
		if !h.startProcess() {
			return nil, OperationInvalid
		}
		return domain, 0
	case Destroy:
		return nil, h.destroyProcess()
	}
	return nil, InternalError
}

// destroyProcess ends the QEMU process. A migration can still advance while it does so.
func (h *Host) destroyProcess() ErrorCode {
	h.recordEvent("client destroys the VM")
	p, behavior := h.process, h.behavior
	if p == nil {
		return OperationInvalid
	}
	if behavior == StallsAndSucceeds && p.memory != nil {
		h.pending = h.cluster.addWriter(p.memory.bootedAt)
		h.pending.endsAt = time.Now().Add(lateWriteDelay)
	}
	end := time.Now().Add(stopDurations[behavior])
	h.lockedUntil = end.Add(time.Microsecond) // Calls that wait must see the result of the destroy.
	if !h.waitUntil(&end) || behavior == StallsAndFails {
		p.state = stateInShutdown
		return InternalError
	}
	h.endProcess(p, reasonDestroyed)
	return 0
}
