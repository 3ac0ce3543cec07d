package h2split

import (
	"encoding/binary"
	"slices"
	"sync"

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
	unacked      int    // SETTINGS frames that gRPC has not acknowledged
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

// window is the connection's flow-control window for sending. gRPC believes that it is available+debt.
type window struct {
	available int64
	debt      int64   // what the HTTP server has sent, less the credit that was withheld from gRPC for it
	waiting   []*side // the servers that wait for credit, in order
	changed   sync.Cond
	announced bool // the HTTP server has opened its receive window, which gRPC had done for both
}

// grant adds credit from the client, and returns the part that gRPC may learn of.
func (w *window) grant(credit uint32) uint32 {
	withheld := min(int64(credit), w.debt)
	w.available, w.debt = w.available+int64(credit), w.debt-withheld
	w.changed.Broadcast()
	return credit - uint32(withheld)
}

// ready reports whether s may send now. The servers take turns while credit is short.
func (w *window) ready(s *side) bool {
	return w.available > 0 && (len(w.waiting) == 0 || w.waiting[0] == s)
}

// blocks reports whether s waits for credit and must continue to.
func (w *window) blocks(s *side) bool { return slices.Contains(w.waiting, s) && !w.ready(s) }

// leave gives up the turn of s, if it has one.
func (w *window) leave(s *side) {
	if i := slices.Index(w.waiting, s); i >= 0 {
		w.waiting = slices.Delete(w.waiting, i, i+1)
		w.changed.Broadcast()
	}
}

// take returns how many of want bytes s may send. If that is none, s must wait until it is ready.
func (w *window) take(s *side, want int) int {
	if want == 0 {
		return 0
	}
	if !w.ready(s) {
		if !slices.Contains(w.waiting, s) {
			w.waiting = append(w.waiting, s)
		}
		return 0
	}
	w.leave(s)
	n := min(int64(want), w.available)
	w.available -= n
	return int(n)
}
