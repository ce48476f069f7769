package etcdapi

import (
	"encoding/binary"

	"golang.org/x/net/http2"
)

// frames cuts one direction of an HTTP/2 connection into frames.
type frames struct {
	skip int                   // bytes before the first frame
	data func(*frames, []byte) // gets the payload of DATA frames in pieces; may be nil

	head    [frameHeader]byte
	have    int // bytes of head
	rest    int // bytes of the payload that are still to come
	keep    bool
	payload []byte // of settings and window updates

	size   int
	kind   http2.FrameType
	flags  http2.Flags
	stream uint32
}

// feed calls whole for each frame that p completes. Frames of which the payload does
// not matter are complete with their header.
func (f *frames) feed(p []byte, whole func(*frames)) {
	n := min(f.skip, len(p))
	f.skip -= n
	for p = p[n:]; len(p) > 0; {
		if f.rest > 0 {
			n := min(f.rest, len(p))
			if f.keep {
				f.payload = append(f.payload, p[:n]...)
			} else if f.kind == http2.FrameData && f.data != nil {
				f.data(f, p[:n])
			}
			f.rest -= n
			p = p[n:]
			if f.keep && f.rest == 0 {
				whole(f)
			}
			continue
		}
		n := copy(f.head[f.have:], p)
		f.have += n
		p = p[n:]
		if f.have < frameHeader {
			return
		}
		f.have = 0
		h := f.head
		f.size = int(h[0])<<16 | int(h[1])<<8 | int(h[2])
		f.kind, f.flags, f.stream = http2.FrameType(h[3]), http2.Flags(h[4]), binary.BigEndian.Uint32(h[5:])&^(1<<31)
		f.rest, f.payload = f.size, f.payload[:0]
		// Longer ones are a fault, after which the server closes the connection.
		f.keep = (f.kind == http2.FrameSettings || f.kind == http2.FrameWindowUpdate) && f.size > 0 && f.size <= maxFrame
		if !f.keep {
			whole(f)
		}
	}
}
