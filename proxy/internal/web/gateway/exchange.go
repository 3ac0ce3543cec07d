package gateway

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"

	"github.com/gorilla/websocket"

	"github.com/holdfastdb/holdfast/proxy/internal/edge"
	"github.com/holdfastdb/holdfast/services/memory/unsent"
	"github.com/holdfastdb/holdfast/services/network/inprocess"
)

// exchange is one HTTP request and the writer of its responses. It implements edge.Exchange.
//
// grpc-gateway holds a response several times over while it converts it. So it gets an empty message in the
// place of a large one, and when it writes that, the exchange writes the JSON of the real one in pieces.
type exchange struct {
	http.ResponseWriter
	reader unsent.Conn
	// chunked is true if net/http sends a stream in HTTP/1.1's chunks.
	chunked bool
	// releaseRequest releases the memory of the request. It may be called more than once.
	releaseRequest func()
	// large, if not nil, replaces the data of the next Write.
	large *largeResponse

	// mu guards the fields below. The call can outlive the request.
	mu    sync.Mutex
	ended bool
	// encoded is set once the response is ready or will never be, and whenEncoded is called then.
	encoded     bool
	whenEncoded func()
}

type (
	connKey     struct{}
	exchangeKey struct{}
)

// connection is a client's connection, with the local address that the handlers of its requests see.
type connection struct {
	socket net.Conn
	local  net.Addr
}

// ConnContext returns the http.Server.ConnContext for a server of the gateway.
func ConnContext() func(context.Context, net.Conn) context.Context {
	localOf := edge.HTTPConnections()
	return func(ctx context.Context, conn net.Conn) context.Context {
		return context.WithValue(ctx, connKey{}, connection{conn, localOf(conn)})
	}
}

// connectionOf returns the connection that ConnContext has attached to a request, or the zero value.
func connectionOf(r *http.Request) connection {
	conn, _ := r.Context().Value(connKey{}).(connection)
	return conn
}

// newExchange returns the exchange of a request. hangUp must make a blocked write fail.
func newExchange(w http.ResponseWriter, r *http.Request, hangUp func() error) *exchange {
	x := &exchange{ResponseWriter: w, releaseRequest: func() {}}
	x.reader.Socket = connectionOf(r).socket
	x.chunked = x.reader.Socket != nil && r.ProtoMajor == 1 && r.ProtoMinor >= 1
	x.reader.HangUp = func() error {
		x.mu.Lock()
		defer x.mu.Unlock()
		if x.ended { // the connection may be serving another request
			return nil
		}
		return hangUp()
	}
	return x
}

// attach returns a context whose calls respond to the exchange, and whose handlers see the given values.
func (x *exchange) attach(ctx, values context.Context) context.Context {
	return inprocess.WithValues(context.WithValue(ctx, exchangeKey{}, x), edge.WithExchange(values, x))
}

// end releases the memory.
func (x *exchange) end() {
	x.markEncoded()
	x.releaseRequest()
	x.reader.Ended()
	x.mu.Lock()
	defer x.mu.Unlock()
	x.ended = true
}

// Reader implements edge.Exchange.
func (x *exchange) Reader() *unsent.Conn { return &x.reader }

// WhenEncoded implements edge.Exchange.
func (x *exchange) WhenEncoded(f func()) {
	x.mu.Lock()
	x.whenEncoded = f
	encoded := x.encoded
	x.mu.Unlock()
	if encoded {
		x.markEncoded()
	}
}

func (x *exchange) markEncoded() {
	x.mu.Lock()
	f := x.whenEncoded
	x.encoded = true
	x.whenEncoded = nil
	x.mu.Unlock()
	if f != nil {
		f()
	}
}

// Unwrap returns the underlying writer, for http.ResponseController.
func (x *exchange) Unwrap() http.ResponseWriter { return x.ResponseWriter }

// Write writes one response. It first releases the request, so that other large requests do not wait for
// a client that reads slowly.
func (x *exchange) Write(data []byte) (int, error) {
	x.releaseRequest()
	x.markEncoded()
	large := x.large
	if large == nil {
		return x.ResponseWriter.Write(data)
	}
	x.large = nil
	defer large.data.Free()
	return len(data), x.writeLarge(large)
}

func (x *exchange) writeLarge(large *largeResponse) error {
	frames, isWebSocket := x.ResponseWriter.(*frameWriter)
	switch {
	case isWebSocket:
		message, err := frames.conn.NextWriter(websocket.TextMessage)
		if err != nil {
			return err
		}
		return errors.Join(x.writePieces(message, "", large, ""), message.Close())
	case !large.streamed:
		return x.writePieces(x.ResponseWriter, "", large, "")
	case !x.chunked:
		return x.writePieces(x.ResponseWriter, "", large, "\n")
	}
	// etcd3gw parses each chunk as one message, but net/http would make each piece a chunk.
	if err := http.NewResponseController(x.ResponseWriter).Flush(); err != nil {
		return err
	}
	err := x.writePieces(x.reader.Socket, fmt.Sprintf("%x\r\n", large.jsonBytes+len("\n")), large, "\n\r\n")
	if err != nil {
		_ = x.reader.Socket.Close() // net/http does not know that the chunk is incomplete
	}
	return err
}

// writePieces writes the JSON of a response between two texts.
func (x *exchange) writePieces(to io.Writer, before string, large *largeResponse, after string) error {
	return large.convert(before, after, func(piece []byte) error {
		_, err := to.Write(piece)
		x.reader.Progress()
		return err
	})
}
