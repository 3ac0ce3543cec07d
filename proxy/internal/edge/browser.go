package edge

import (
	"context"
	"net"
	"net/http"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/edge/rights"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/network/inprocess"
	"github.com/holdfastdb/holdfast/services/network/proxyprotocol"
)

// AsHTTPClient returns a function that derives a context from an HTTP request, so that in-process calls and
// RightsOf run as the request's sender. The Authorization header is the token. With certAuth, a verified
// certificate names the user otherwise. The calls do not count in the load statistics.
func AsHTTPClient(certAuth bool) func(context.Context, *http.Request) context.Context {
	return func(ctx context.Context, r *http.Request) context.Context {
		conn := &connection{Addr: &net.UnixAddr{Net: "direct", Name: "http"}, remote: r.RemoteAddr, unrecorded: true}
		local, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
		conn.proxied = proxyprotocol.Accepted(local)
		client := &peer.Peer{Addr: conn.Addr, LocalAddr: conn}
		if r.TLS != nil {
			client.AuthInfo = credentials.TLSInfo{State: *r.TLS}
		}
		if certAuth {
			conn.commonName = api.CommonName(client.AuthInfo)
		}
		headers := metadata.MD{"x-forwarded-for": r.Header.Values("X-Forwarded-For")}
		if token := r.Header.Get("Authorization"); token != "" {
			headers.Set(rpctypes.TokenFieldNameGRPC, token)
		}
		ctx = metadata.NewIncomingContext(peer.NewContext(ctx, client), headers)
		return inprocess.WithValues(ctx, ctx)
	}
}

// ClientRights describes what a client may see.
type ClientRights struct {
	AuthEnabled bool
	User        string
	Root        bool
	Readable    api.Ranges
}

// RightsOf returns the rights of the client of ctx, or etcd's error for missing or invalid credentials. It
// needs no quorum.
func (e *Edge) RightsOf(ctx context.Context) (ClientRights, error) {
	if e.config.Topology.Table().ClusterID == 0 {
		return ClientRights{}, errAuthUnknown
	}
	if !e.config.Rights.Enabled() {
		return ClientRights{Root: true, Readable: api.AllKeys()}, nil
	}
	answer, err := e.config.Calls.DoOrLocal(ctx, rights.Question(&calls.Call{Credentials: credentialsOf(ctx, connectionOf(ctx))}))
	if err != nil {
		return ClientRights{}, err
	}
	var response consensusv1.Authorization
	if err := response.UnmarshalVT(answer.GetResponse()); err != nil {
		return ClientRights{}, err
	}
	if err = e.askForRoot(ctx); err != nil && status.Code(err) != codes.PermissionDenied {
		return ClientRights{}, err
	}
	client := ClientRights{AuthEnabled: true, User: response.GetUser(), Root: err == nil}
	for _, r := range response.GetReadable() {
		client.Readable = append(client.Readable, api.Range{Key: string(r.GetKey()), End: string(r.GetRangeEnd())})
	}
	return client, nil
}
