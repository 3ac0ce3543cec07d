package edge

import (
	"context"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/holdfastdb/holdfast/proxy/internal/clients"
	"github.com/holdfastdb/holdfast/proxy/internal/edge/startgate"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/services/base/host"
)

// MovableConn returns the connection of a stream whose client would resume it. It returns nil for other clients,
// and for the streams of the JSON gateway, the console, locks and elections.
func MovableConn(ctx context.Context) *startgate.Conn {
	conn := connectionOf(ctx)
	if conn == nil || recordOf(ctx) != nil || !clients.ResumesStreams(ctx) {
		return nil
	}
	return conn.movable
}

// MayReturn reports whether the credentials of a stream would still be accepted on a new connection. A stream
// outlives its token and its certificate, and its client may have no others.
func (e *Edge) MayReturn(ctx context.Context) bool {
	if client, ok := peer.FromContext(ctx); ok {
		info, _ := client.AuthInfo.(credentials.TLSInfo)
		if chain := info.State.PeerCertificates; len(chain) > 0 && host.Now().After(chain[0].NotAfter) {
			return false
		}
	}
	_, err := e.config.Rights.Permit(ctx, &calls.Call{Credentials: credentialsOf(ctx, connectionOf(ctx))})
	return err == nil
}
