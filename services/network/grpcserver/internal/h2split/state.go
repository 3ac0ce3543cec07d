package h2split

import (
	"encoding/binary"

	"golang.org/x/net/http2"
)

// streams records which server has which stream, and whether new ones are accepted.
type streams struct {
	seen     uint32          // the highest ID that the client has used
	accepted uint32          // the highest ID that a server has received before refusing was set
	http     map[uint32]bool // the HTTP server's streams whose response is not complete
	anyGRPC  bool

	warned   bool // gRPC has sent the first GOAWAY of a graceful shutdown
	refusing bool // new streams reach no server; the final GOAWAY informs the client
	draining bool // the final GOAWAY has been sent, and reported no error
}

// isNew reports whether a header block with this ID opens a stream.
func (s *streams) isNew(id uint32) bool { return id%2 == 1 && id > s.seen }

// open records a new stream, and reports whether it is accepted.
func (s *streams) open(id uint32) bool {
	if s.seen = id; !s.refusing {
		s.accepted = id
	}
	return !s.refusing
}

func (s *streams) idle() bool { return !s.anyGRPC && len(s.http) == 0 }

// settings are the client's settings that concern the HTTP server.
type settings struct {
	streamWindow uint32
	tableBytes   uint32 // the smallest size of the header table so far, which gRPC keeps using
	unacked      int    // SETTINGS frames for which gRPC has not written its acknowledgement
}

func (s *settings) update(payload []byte) {
	s.unacked++
	for ; len(payload) >= settingBytes; payload = payload[settingBytes:] {
		id, value := http2.SettingID(binary.BigEndian.Uint16(payload)), binary.BigEndian.Uint32(payload[2:])
		if id == http2.SettingInitialWindowSize {
			s.streamWindow = value
		}
		if id == http2.SettingHeaderTableSize {
			s.tableBytes = min(s.tableBytes, value)
		}
	}
}

// window has the flow-control windows of the connection, as the client sees them.
type window struct {
	send, receive int64
	// debt is what the HTTP server has sent, less the credit that was withheld from gRPC for it. gRPC believes that
	// the send window is larger by this amount.
	debt int64
}

// grant adds credit from the client, and returns the part that gRPC may learn of.
func (w *window) grant(credit uint32) uint32 {
	withheld := min(int64(credit), w.debt)
	w.send, w.debt = w.send+int64(credit), w.debt-withheld
	return credit - uint32(withheld)
}
