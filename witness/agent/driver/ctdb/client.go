package ctdb

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"time"
)

// This file is a client for the Unix socket of ctdbd, which smbd uses too. The ctdb command cannot
// send messages, and waits while there is no leader. The numbers are those of protocol version 1
// (ctdb/protocol/protocol.h in Samba). All integers are in the byte order of the host.
const (
	protocolMagic   = 0x43544442
	protocolVersion = 1
	headerSize      = 32
	bodyPrefixSize  = 12 // The fixed fields of a message and of the reply to a control.
	maxPacketSize   = 1 << 20
	sockaddrSize    = 28

	operationMessage = 5
	operationControl = 7
	operationReply   = 8

	localNode      uint32 = 0xF0000001
	connectedNodes uint32 = 0xF0000004

	controlRecoveryMode = 15
	controlSubscribe    = 23
	controlPID          = 30
	controlNodeNumber   = 35
	controlCapabilities = 80
	controlPublicIPs    = 90
	controlNodeMap      = 91
	controlClusterLock  = 99

	flagDisconnected = 0x01
	flagUnhealthy    = 0x02
	flagDisabled     = 0x04
	flagBanned       = 0x08
	flagDeleted      = 0x10
	flagStopped      = 0x20

	capabilityLeader = 1

	// The leader broadcasts its node number once a second on topicLeader.
	topicLeader uint64 = 0xF101 << 48
	// topicReleasedIP makes each smbd exit whose client is connected to the given address.
	topicReleasedIP uint64 = 0xF3 << 56
	// These two topics are Quorate's own, and are outside the ranges that CTDB reserves.
	topicPermitRequest uint64 = 0x51554F5241544501
	topicPermitReply   uint64 = 0x51554F5241544502
)

// controlTimeout limits each exchange with ctdbd.
const controlTimeout = 2 * time.Second

var (
	hostOrder    = binary.NativeEndian
	errMalformed = errors.New("ctdbd sent a packet that the agent does not understand")
)

// client is one connection to ctdbd. It is not safe for concurrent use. After an error other than
// the timeout of receiveMessage, it must be closed.
type client struct {
	net.Conn
	unread   []byte
	messages []message // The messages that have been read but not yet returned.
}

type message struct {
	topic uint64
	data  []byte
}

func dialDaemon(socket string) (*client, error) {
	conn, err := net.DialTimeout("unix", socket, controlTimeout)
	if err != nil {
		return nil, err
	}
	return &client{Conn: conn}, nil
}

// isNotRunning reports whether an error of dialDaemon means that no ctdbd is listening.
func isNotRunning(err error) bool {
	return errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ECONNREFUSED)
}

func appendWords(b []byte, words ...uint32) []byte {
	for _, word := range words {
		b = hostOrder.AppendUint32(b, word)
	}
	return b
}

func (c *client) writePacket(operation, to uint32, body []byte) error {
	size := uint32(headerSize + len(body))
	header := appendWords(nil, size, protocolMagic, protocolVersion, 0, operation, to, localNode, 0)
	_ = c.SetWriteDeadline(time.Now().Add(controlTimeout))
	_, err := c.Write(append(header, body...))
	return err
}

// readPacket reads one packet. It returns the body of a reply, and queues a message.
func (c *client) readPacket(deadline time.Time) (reply []byte, err error) {
	_ = c.SetReadDeadline(deadline)
	if err := c.fillBuffer(headerSize); err != nil {
		return nil, err
	}
	size := hostOrder.Uint32(c.unread)
	isKnown := hostOrder.Uint32(c.unread[4:]) == protocolMagic && hostOrder.Uint32(c.unread[8:]) == protocolVersion
	if !isKnown || size < headerSize+bodyPrefixSize || size > maxPacketSize {
		return nil, errMalformed
	}
	if err := c.fillBuffer(int(size)); err != nil {
		return nil, err
	}
	header, body := c.unread[:headerSize], c.unread[headerSize:size]
	c.unread = c.unread[size:]
	switch hostOrder.Uint32(header[16:]) {
	case operationReply:
		return body, nil
	case operationMessage:
		data, err := extractData(body, 8)
		c.messages = append(c.messages, message{hostOrder.Uint64(body), data})
		return nil, err
	}
	return nil, errMalformed
}

// fillBuffer reads until size bytes are available. A timeout loses no data.
func (c *client) fillBuffer(size int) error {
	for len(c.unread) < size {
		c.unread = slices.Grow(c.unread, max(size, 1024))
		n, err := c.Read(c.unread[len(c.unread):cap(c.unread)])
		c.unread = c.unread[:len(c.unread)+n]
		if err != nil {
			return err
		}
	}
	return nil
}

// extractData returns the data of a packet's body, whose length is at the given offset.
func extractData(body []byte, offset int) ([]byte, error) {
	size := hostOrder.Uint32(body[offset:])
	if size > uint32(len(body)-bodyPrefixSize) {
		return nil, errMalformed
	}
	return body[bodyPrefixSize:][:size], nil
}

// callControl sends a request to the local ctdbd. Simple queries return their result as the status.
func (c *client) callControl(opcode uint32, topic uint64) (status uint32, data []byte, err error) {
	body := hostOrder.AppendUint64(appendWords(nil, opcode, 0), topic)
	err = c.writePacket(operationControl, localNode, appendWords(body, 0, 0, 0))
	var reply []byte
	for deadline := time.Now().Add(controlTimeout); err == nil && reply == nil; {
		reply, err = c.readPacket(deadline)
	}
	if err != nil {
		return 0, nil, err
	}
	if status = hostOrder.Uint32(reply); int32(status) < 0 {
		return 0, nil, fmt.Errorf("ctdbd rejected the agent's request (control code %d, status "+
			"%d)", opcode, int32(status))
	}
	data, err = extractData(reply, 4)
	return status, data, err
}

func (c *client) sendMessage(to uint32, m message) error {
	body := appendWords(hostOrder.AppendUint64(nil, m.topic), uint32(len(m.data)))
	return c.writePacket(operationMessage, to, append(body, m.data...))
}

// closeSessions ends the SMB sessions of an address that this node does not have. CTDB does that only
// for an address that it removes itself. The sessions would otherwise keep their open files and
// locks, and could resume if the address came back.
func (c *client) closeSessions(ip netip.Addr) error {
	return c.sendMessage(localNode, message{topicReleasedIP, []byte(ip.String() + "\x00")})
}

func (c *client) receiveMessage(deadline time.Time) (message, error) {
	for len(c.messages) == 0 {
		if _, err := c.readPacket(deadline); err != nil {
			return message{}, err
		}
	}
	m := c.messages[0]
	c.messages = c.messages[1:]
	return m, nil
}

// splitRecords splits a list that starts with the number of its records.
func splitRecords(data []byte, size int) ([][]byte, error) {
	if len(data) < 4 || hostOrder.Uint32(data) > uint32((len(data)-4)/size) {
		return nil, errMalformed
	}
	return slices.Collect(slices.Chunk(data[4:], size))[:hostOrder.Uint32(data)], nil
}

func parseSockaddr(b []byte) netip.Addr {
	if hostOrder.Uint16(b) == syscall.AF_INET {
		return netip.AddrFrom4([4]byte(b[4:]))
	}
	return netip.AddrFrom16([16]byte(b[8:]))
}

// listAddresses returns all public addresses of this node, and those that CTDB has assigned to it.
func (c *client) listAddresses(node uint32) (all, assigned []netip.Addr, err error) {
	_, data, err := c.callControl(controlPublicIPs, 0)
	if err != nil {
		return nil, nil, err
	}
	records, err := splitRecords(data, 4+sockaddrSize)
	for _, record := range records {
		all = append(all, parseSockaddr(record[4:]))
		if hostOrder.Uint32(record) == node {
			assigned = append(assigned, parseSockaddr(record[4:]))
		}
	}
	return all, assigned, err
}

// daemonState is what the local ctdbd reports.
type daemonState struct {
	pid          int
	flags        uint32
	inRecovery   bool
	canLead      bool
	clusterLock  string
	disconnected []string // The private addresses of the nodes to which ctdbd has no connection.
	// active has the private addresses of the connected nodes that are neither banned nor stopped.
	active map[uint32]string
}

// isInactive reports whether CTDB excludes the node from the cluster, and thus from being its leader.
func (s daemonState) isInactive() bool { return s.flags&(flagBanned|flagStopped) != 0 }

// queryDaemon reads the state of the local ctdbd. It gives up when ctx is done.
func queryDaemon(ctx context.Context, socket string) (s daemonState, err error) {
	c, err := dialDaemon(socket)
	if err != nil {
		return s, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	status, data := map[uint32]uint32{}, map[uint32][]byte{}
	for _, opcode := range []uint32{
		controlPID, controlNodeNumber, controlRecoveryMode, controlCapabilities, controlClusterLock, controlNodeMap,
	} {
		if status[opcode], data[opcode], err = c.callControl(opcode, 0); err != nil {
			return s, err
		}
	}
	nodes, err := splitRecords(data[controlNodeMap], 8+sockaddrSize)
	if err != nil || len(data[controlCapabilities]) < 4 {
		return s, errMalformed
	}
	s.pid = int(status[controlPID])
	s.inRecovery = status[controlRecoveryMode] != 0
	s.canLead = hostOrder.Uint32(data[controlCapabilities])&capabilityLeader != 0
	s.clusterLock = strings.TrimRight(string(data[controlClusterLock]), "\x00")
	s.active = map[uint32]string{}
	for _, node := range nodes {
		flags := hostOrder.Uint32(node[4:])
		if flags&(flagDisconnected|flagDeleted|flagBanned|flagStopped) == 0 {
			s.active[hostOrder.Uint32(node)] = parseSockaddr(node[8:]).String()
		}
		if hostOrder.Uint32(node) == status[controlNodeNumber] {
			s.flags = flags
		} else if flags&(flagDisconnected|flagDeleted) == flagDisconnected {
			s.disconnected = append(s.disconnected, parseSockaddr(node[8:]).String())
		}
	}
	return s, nil
}
