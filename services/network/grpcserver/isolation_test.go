package grpcserver

import (
	"crypto/tls"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"

	"github.com/holdfastdb/holdfast/services/testutil"
)

// A load balancer puts the requests of many clients on one connection, so no request may end it.
func TestABadRequestEndsOnlyItsStream(t *testing.T) {
	long := func(n int) string { return strings.Repeat("~", n) }
	for name, c := range map[string]struct {
		fields []string
		status string // or none, if the stream is reset
	}{
		"a large cookie":                   {[]string{"cookie", long(70_000)}, "200"},
		"a header just below the limit":    {[]string{"cookie", long(1<<20 - 1000)}, "200"},
		"a field above the limit":          {[]string{"cookie", long(3 << 20)}, "431"},
		"fields above the limit":           {slices.Repeat([]string{"a", long(3000)}, 2000), "431"},
		"many fields":                      {slices.Repeat([]string{"a", long(100)}, 2000), "200"},
		"many announced trailers":          {[]string{"trailer", strings.Repeat("a,", 2000), "a", long(70_000)}, "200"},
		"trailers above the limit":         {[]string{"trailer", strings.Repeat("a,", 40_000), "a", long(70_000)}, "431"},
		"an invalid value":                 {[]string{"a", "\x00"}, ""},
		"an invalid name in a long header": {[]string{"A", "b", "cookie", long(40_000)}, ""},
		"an unknown pseudo-header":         {[]string{":other", "a"}, ""},
		"a repeated pseudo-header":         {[]string{":path", "/"}, ""},
		"a late pseudo-header":             {[]string{"a", "b", ":protocol", "c", "cookie", long(40_000)}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			inBothOrders(t, func(t *testing.T, first, second string) {
				p := newMirror(t, Config{}).newPeer()
				other := p.open("/a/b", first, message(10))
				for _, contentType := range []string{first, second} {
					s := p.call("/a/b", contentType, message(10), c.fields...)
					require.Equal(t, c.status, s.status)
					require.True(t, s.ended || s.reset != nil)
				}
				p.upload(other)
				p.end(other)
				p.requireEcho(p.call("/a/b", second, message(10)))
				p.requireEcho(other)
				p.disconnect()
			})
		})
	}
}

func TestHTTP1HasTheSameHeaderLimit(t *testing.T) {
	address := serveTLS(t, Config{})
	transport := &http.Transport{TLSClientConfig: selfSigned(t), DisableKeepAlives: true}
	for size, status := range map[int]int{1<<20 - 1000: http.StatusOK, 1<<20 + 5000: http.StatusRequestHeaderFieldsTooLarge} {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+address, nil)
		require.NoError(t, err)
		request.Header.Set("Cookie", strings.Repeat("c", size))
		response, err := transport.RoundTrip(request)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		require.Equal(t, status, response.StatusCode)
	}
}

func TestAHandlerCannotCloseASharedConnection(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c := newMirror(t, Config{}).connect(http.HTTP2Config{})
		for _, how := range []string{"return", "status", "write", "flush", "panic"} {
			if response, err := c.post("/close", jsonType, how, nil); how != "panic" {
				require.NoError(t, err)
				require.NoError(t, response.Body.Close())
			}
			time.Sleep(time.Minute)
			require.NoError(t, c.call(grpcType, "", 1), how)
			require.NoError(t, c.call(jsonType, "", 1), how)
		}
	})
}

func TestTrailersEndARequest(t *testing.T) {
	inBothOrders(t, func(t *testing.T, first, second string) {
		p := newMirror(t, Config{}).newPeer()
		for _, contentType := range []string{first, second} {
			s := p.open("/a/b", contentType, message(10))
			p.upload(s)
			p.headers(s, true, "checksum", "1")
			synctest.Wait()
			p.requireEcho(s)
		}
	})
}

func TestUnreadBodiesDoNotBlockOtherRequests(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		p := newMirror(t, Config{}).newPeer()
		for range 2 * connWindow / streamWindow {
			p.upload(p.open("/hang", jsonType, make([]byte, streamWindow)))
		}
		p.requireEcho(p.call("/a/b", grpcType, message(10)))
		p.requireEcho(p.call("/a/b", jsonType, message(10)))
		p.disconnect()
	})
}

// shutWindow has the HTTP server use up a send window of the given size, while gRPC still believes that it has all of it.
// Both servers then have more to send.
func (p *h2Peer) shutWindow(size int) (waiting []*h2Stream) {
	p.settings(4*size, 4096)
	p.grant(nil, size-defaultWindow+1)
	for _, contentType := range []string{jsonType, grpcType} {
		s := p.open("/a/b", contentType, message(size+100))
		p.upload(s)
		waiting = append(waiting, s)
	}
	require.Zero(p.t, p.receiveWindow)
	return waiting
}

func TestOnlyDataWaitsForCredit(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		p := newMirror(t, Config{}).newPeer()
		waiting := p.shutWindow(defaultWindow)
		p.ping()
		p.settings(0, 100)
		for _, contentType := range []string{grpcType, jsonType} {
			body := message(2 * connWindow)
			s := p.open("/drain/b", contentType, body[:len(body)-1]) // gRPC waits for the last byte
			p.upload(s)
			require.Len(t, s.body, s.sent)
			require.Equal(t, "200", s.status)
		}
		require.Zero(t, p.pings)
		require.Empty(t, p.tableSizes)
		p.grant(nil, 1<<20)
		for _, s := range waiting {
			p.end(s)
			synctest.Wait()
			p.requireEcho(s)
		}
	})
}

func TestAPeerThatWithholdsCreditLeavesNothingBehind(t *testing.T) {
	for _, window := range []int{defaultWindow, 3 << 20} {
		testutil.Simulate(t, func(t *testing.T) {
			p := newMirror(t, Config{}).newPeer()
			p.shutWindow(window)
			p.ping()
			synctest.Wait()
			require.Zero(t, p.pings)
			// The server may close the connection, but must not stop reading it.
			var err error
			for i := 0; i < 100 && err == nil; i++ {
				err = p.framer.WriteSettings()
				p.locked(func() { p.tableSizes = append(p.tableSizes, 4096) })
			}
			for sent := 0; sent < 3*connWindow && err == nil; sent += frameBytes {
				err = p.framer.WriteRawFrame(0xee, 0, 0, make([]byte, frameBytes))
			}
			if err != nil {
				require.ErrorIs(t, err, io.ErrClosedPipe)
			}
			p.disconnect()
		})
	}
}

// etcd's TLS port does not limit pings either.
func TestPingsAreAnsweredAtAnyInterval(t *testing.T) {
	for _, streams := range [][]string{{}, {grpcType}, {jsonType}, {grpcType, jsonType}} {
		testutil.Simulate(t, func(t *testing.T) {
			p := newMirror(t, Config{}).newPeer()
			for _, contentType := range streams {
				p.upload(p.open("/a/b", contentType, message(10)))
			}
			for range 30 {
				p.ping()
				time.Sleep(time.Second)
			}
			synctest.Wait()
			require.Zero(t, p.pings)
			p.requireEcho(p.call("/a/b", grpcType, message(10)))
		})
	}
}

func TestUnreadPingRepliesAreLimited(t *testing.T) {
	inBothOrders(t, func(t *testing.T, first, _ string) {
		m := newMirror(t, Config{})
		conn := tls.Client(m.dial(), selfSigned(t, "h2"))
		require.NoError(t, conn.SetWriteDeadline(time.Now().Add(time.Minute)))
		c := newRawClient(t, conn)
		c.open(1, first)
		var err error
		for i := 0; i < 30_000 && err == nil; i++ {
			err = c.WritePing(false, [8]byte{})
		}
		require.ErrorIs(t, err, io.ErrClosedPipe)
	})
}

// A peer mixes streams of both servers, sends bad requests, stalls, resets streams and withholds credit. Its pings are
// answered throughout, the streams that get credit finish, and nothing is left behind when it disconnects.
func TestRandomPeer(t *testing.T) {
	first := testutil.Seed(t)
	for seed := first; !t.Failed() && seed < first+20; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				r := &randomPeer{h2Peer: newMirror(t, Config{GraceMax: time.Hour}).newPeer(), rng: rand.New(rand.NewPCG(seed, 0)), tableSize: 4096}
				r.run()
			})
		})
	}
}

type randomPeer struct {
	*h2Peer
	rng       *rand.Rand
	tableSize uint32
	// checks has the streams that must finish. The others are cancelled, get no credit or have a handler that hangs.
	checks []streamCheck
}

type streamCheck struct {
	*h2Stream
	verify func()
}

func (r *randomPeer) size() int {
	return 1 + r.rng.IntN([]int{10, 1000, 1000, 50_000, 300_000, 2 << 20}[r.rng.IntN(6)])
}

func (r *randomPeer) run() {
	r.settings(r.size(), r.tableSize)
	r.grant(nil, r.size())
	steps, onlyGRPC, stingy := 20+r.rng.IntN(150), r.rng.IntN(40), r.rng.IntN(2) == 0
	r.openAny(onlyGRPC > 0)
	for step := range steps {
		s := r.streams[r.rng.IntN(len(r.streams))]
		switch action := r.rng.IntN(20); {
		case action < 3:
			r.openAny(step < onlyGRPC)
		case action < 10 && !s.closed:
			r.send(s, r.size())
			r.endIfSent(s)
		case action < 12:
			r.grant(s, r.size())
		case action == 12 && !stingy:
			r.grant(nil, r.size())
		case action == 13 && r.rng.IntN(3) == 0:
			s.closed, s.cancelled = true, true
			require.NoError(r.t, r.framer.WriteRSTStream(s.id, http2.ErrCodeCancel))
		case action == 14:
			r.tableSize = r.tableSize * uint32(3+r.rng.IntN(2)) / 4
			r.settings(r.size(), r.tableSize)
		case action == 15:
			r.stall(r.rng.IntN(2) == 0)
		case action == 16:
			r.ping()
		case action == 17:
			r.stall(false)
			synctest.Wait()
			require.Zero(r.t, r.pings)
		default:
			synctest.Wait()
		}
	}
	switch r.rng.IntN(4) {
	case 0: // in the middle of everything
	case 1:
		r.finishDuringStop()
	default:
		r.finish()
		r.requireEcho(r.call("/a/b", grpcType, message(r.size())))
		require.Empty(r.t, r.tableSizes)
	}
	r.disconnect()
}

func (r *randomPeer) openAny(onlyGRPC bool) {
	contentType, kind := []string{grpcType, jsonType}[r.rng.IntN(2)], r.rng.IntN(16)
	if onlyGRPC {
		contentType, kind = grpcType, max(kind, 4)
	}
	var s *h2Stream
	body, tag := message(r.size()), strings.Repeat(fmt.Sprint(r.rng.IntN(3)), []int{1, 1, 300, 30_000}[r.rng.IntN(4)])
	verify := func() { r.requireEcho(s); require.Equal(r.t, tag, s.tag) }
	switch kind {
	case 0:
		s, verify = r.open("/close", jsonType, body), func() { require.Equal(r.t, "200", s.status) }
	case 1:
		s, verify = r.open("/a/b", contentType, body, "a", "\n", "tag", tag), func() { require.Equal(r.t, new(http2.ErrCodeProtocol), s.reset) }
	case 2:
		s = r.open("/a/b", contentType, body, slices.Repeat([]string{"a", strings.Repeat("b", 3000)}, 400)...)
		verify = func() { require.Equal(r.t, "431", s.status) }
	case 3:
		r.open("/hang", jsonType, body)
		return
	case 4: // its client stops reading
		r.open("/a/b", contentType, body)
		return
	default:
		s = r.open("/a/b", contentType, body, "tag", tag)
	}
	r.checks = append(r.checks, streamCheck{s, verify})
}

func (r *randomPeer) endIfSent(s *h2Stream) {
	switch {
	case s.sent < len(s.body):
	case r.rng.IntN(10) == 0:
		s.closed = true
		r.headers(s, true, "checksum", "1")
	default:
		r.end(s)
	}
}

// finish sends the rest of the requests that must finish, and gives credit in portions until nothing moves.
func (r *randomPeer) finish() {
	r.stall(false)
	for _, c := range r.checks {
		r.grant(c.h2Stream, len(c.body))
	}
	for moved := true; moved; {
		synctest.Wait()
		if moved = r.receiveWindow == 0; moved {
			r.grant(nil, r.size())
		}
		for _, c := range r.checks {
			if !c.closed {
				moved = r.send(c.h2Stream, len(c.body)) > 0 || moved
				r.endIfSent(c.h2Stream)
				if c.reset != nil { // which the handler may cause by not reading the whole body
					c.closed = true
				}
			}
		}
	}
	for _, c := range r.checks {
		if !c.cancelled {
			c.verify()
		}
	}
}

// finishDuringStop checks that a stopping server completes its responses, and then closes the connection.
func (r *randomPeer) finishDuringStop() {
	r.stall(false)
	synctest.Wait()
	stopped, began := make(chan struct{}), time.Now()
	go func() { r.mirror.Stop(r.t.Context()); close(stopped) }()
	for _, s := range r.streams {
		if !slices.ContainsFunc(r.checks, func(c streamCheck) bool { return c.h2Stream == s }) {
			require.NoError(r.t, r.framer.WriteRSTStream(s.id, http2.ErrCodeCancel))
		}
	}
	if synctest.Wait(); r.serverPing != nil {
		require.NoError(r.t, r.framer.WritePing(true, *r.serverPing))
	}
	r.finish()
	<-stopped
	require.Less(r.t, time.Since(began), 10*time.Second)
}
