package startgate

import (
	"bytes"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
)

type recorder struct {
	net.Conn
	out bytes.Buffer
}

func (r *recorder) Write(data []byte) (int, error) { return r.out.Write(data) }

func frames(t *testing.T, write func(*http2.Framer) error) []byte {
	t.Helper()
	var out bytes.Buffer
	require.NoError(t, write(http2.NewFramer(&out, nil)))
	return out.Bytes()
}

func goAway(t *testing.T, last uint32) []byte {
	t.Helper()
	return frames(t, func(f *http2.Framer) error { return f.WriteGoAway(last, http2.ErrCodeNo, nil) })
}

func write(t *testing.T, conn *Conn, data []byte) {
	t.Helper()
	n, err := conn.Write(data)
	require.NoError(t, err)
	require.Equal(t, len(data), n)
}

func TestGoAwayNeverSplitsAFrameOrHeaderBlock(t *testing.T) {
	next := frames(t, (*http2.Framer).WriteSettingsAck)
	data := frames(t, func(f *http2.Framer) error { return f.WriteData(1, false, []byte("some data")) })
	block := frames(t, func(f *http2.Framer) error {
		require.NoError(t, f.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: []byte("first")}))
		return f.WriteContinuation(1, true, []byte("second"))
	})
	for _, unit := range [][]byte{data, block, next} {
		for cut := 1; cut <= len(unit); cut++ {
			socket := &recorder{}
			conn := &Conn{Conn: socket}
			write(t, conn, unit[:cut])
			conn.Drain()
			write(t, conn, bytes.Join([][]byte{unit[cut:], next, next}, nil))
			require.Equal(t, bytes.Join([][]byte{unit, goAway(t, allStreams), next, next}, nil), socket.out.Bytes())
		}
	}
}

func TestNoCallIsBothServedAndRepeated(t *testing.T) {
	next := frames(t, (*http2.Framer).WriteSettingsAck)
	for served, last := range map[bool]uint32{true: allStreams, false: noStreams} {
		socket := &recorder{}
		conn, gate := &Conn{Conn: socket}, New(nil)
		if served {
			require.NoError(t, gate.Admit(t.Context(), Call{Conn: conn, Local: true}))
		}
		write(t, conn, next)
		conn.reject()
		write(t, conn, next)
		require.Equal(t, bytes.Join([][]byte{next, goAway(t, last), next}, nil), socket.out.Bytes())
		gate.Open()
		require.Equal(t, served, gate.Admit(t.Context(), Call{Conn: conn}) == nil)
	}
}

func TestDrainNowNeedsNoResponseButFollowsTheSettings(t *testing.T) {
	settings := frames(t, func(f *http2.Framer) error { return f.WriteSettings(http2.Setting{ID: 1, Val: 1}) })
	for cut := range len(settings) + 1 {
		socket := &recorder{}
		conn := &Conn{Conn: socket}
		write(t, conn, settings[:cut])
		conn.DrainNow()
		if cut < len(settings) {
			write(t, conn, settings[cut:])
		}
		require.Equal(t, bytes.Join([][]byte{settings, goAway(t, allStreams)}, nil), socket.out.Bytes())
	}
}
