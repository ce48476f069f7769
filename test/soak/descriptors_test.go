package soak

import (
	"fmt"
	"io"
	"net"
	"os"
	"testing"

	"github.com/prometheus/procfs"

	"github.com/quorate/quorate/test/must"
)

func TestDescriptorsAreCountedByKind(t *testing.T) {
	count := func() map[string]int { return must.Get(countDescriptors(must.Get(procfs.Self())(t)))(t) }
	before := count()
	file := must.Get(os.Open(t.TempDir()))(t)
	defer file.Close()
	listener := must.Get(new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0"))(t)
	defer listener.Close()
	client := must.Get(new(net.Dialer).DialContext(t.Context(), "tcp", listener.Addr().String()))(t)
	defer client.Close()
	server := must.Get(listener.Accept())(t)
	port := listener.Addr().(*net.TCPAddr).Port
	incoming, outgoing := fmt.Sprint("incoming:", port), fmt.Sprint("outgoing:", port)

	open := count()
	must.Equal(t, open["file"], before["file"]+1)
	must.Equal(t, open["listener"], before["listener"]+1)
	must.Equal(t, open[incoming], 1)
	must.Equal(t, open[outgoing], 1)

	must.NoError(t, server.Close())
	must.Get(io.ReadAll(client))(t) // This waits until the client has received the FIN.
	halfClosed := count()
	must.Equal(t, halfClosed[incoming], 0)
	must.Equal(t, halfClosed[outgoing], 0)
	must.Equal(t, halfClosed[outgoing+":closed"], 1)
}
