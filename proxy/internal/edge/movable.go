package edge

import (
	"context"

	"github.com/holdfastdb/holdfast/proxy/internal/edge/startgate"
)

// MovableConn returns the connection of a stream that a gRPC client has opened. It returns nil for
// the streams of the JSON gateway, the console, locks and elections, which must not be moved.
func MovableConn(ctx context.Context) *startgate.Conn {
	conn := connectionOf(ctx)
	if conn == nil || recordOf(ctx) != nil {
		return nil
	}
	return conn.movable
}
