package synthetic

import (
	"context"
	"errors"
	"net"
)

// ErrNotPrimary is wrapped by the error of [Session.Read] on a replica.
var ErrNotPrimary = errors.New("the server is not a primary")

// Identity tells which server is at the other end of a connection.
type Identity struct {
	// Server differs between the servers of a cluster. It may be empty for a replica.
	Server    string
	IsPrimary bool
}

// Identify logs in over raw, and returns the identity of the server. It writes nothing to the
// database, and closes raw.
func (c *Counter) Identify(ctx context.Context, raw net.Conn) (Identity, error) {
	session, err := c.db.Open(ctx, raw)
	if err != nil {
		return Identity{}, err
	}
	defer session.Close()
	reading, err := session.Read(ctx, c.Node.Name())
	if errors.Is(err, ErrNotPrimary) {
		return Identity{}, nil
	}
	return Identity{Server: reading.Server, IsPrimary: true}, err
}
