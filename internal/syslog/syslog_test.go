package syslog

import (
	"fmt"
	"io"
	"net"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// connectPair returns both ends of a TCP connection to a collector.
func connectPair(t *testing.T) (*Conn, net.Conn) {
	listener := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer listener.Close()
	sender := must.Get(Dial(t.Context(), "tcp", listener.Addr().String(), nil))(t)
	collector := must.Get(listener.Accept())(t)
	t.Cleanup(func() {
		_ = sender.Close()
		_ = collector.Close()
	})
	return sender, collector
}

func TestFramesCountBytes(t *testing.T) {
	sender, collector := connectPair(t)
	must.NoError(t, sender.Write("first"))
	must.NoError(t, sender.Write("café"))
	must.NoError(t, sender.Flush())
	must.NoError(t, sender.Close())
	must.Equal(t, string(must.Get(io.ReadAll(collector))(t)), "5 first5 café")
}

func TestServerThatSendsDataIsRejected(t *testing.T) {
	sender, server := connectPair(t)
	must.Get(io.WriteString(server, "220 mail.example ESMTP\r\n"))(t)
	<-sender.Done()
	must.NoError(t, sender.Write("message"))
	must.Contain(t, fmt.Sprint(sender.Flush()), "does not appear to be a syslog collector")
}
