package h2split

import (
	"slices"

	"golang.org/x/net/http2"
)

const (
	// backlogBytesMax is the size of the backlog above which the servers' writes block.
	backlogBytesMax = 1 << 20
	// waitingBytes is about the memory of a waiting frame without its bytes.
	waitingBytes = 64
)

// backlog has the frames that wait for the client's credit: DATA, and the frames that must not overtake it. It exists
// because gRPC got all of the send window before the HTTP server took a part.
type backlog struct {
	frames  []waiting      // the first is DATA
	streams map[uint32]int // counts the frames of each stream; those of 0 acknowledge settings
	ordered int            // counts the frames for which usesTable is true
	bytes   int
}

// waiting is a frame, or a whole header block, in the backlog.
type waiting struct {
	frame
	from *side
	sent int // how much of a DATA frame's payload has been sent
}

// usesTable reports whether a frame depends on the client's header table, or changes the limit of its size.
func usesTable(f frame) bool {
	return f.kind() == http2.FrameHeaders || f.kind() == http2.FrameSettings
}

func (b *backlog) full() bool { return b.bytes > backlogBytesMax }

// precedes reports whether the backlog has a frame that must be sent before f.
func (b *backlog) precedes(f frame) bool {
	return b.streams[f.stream()] > 0 || b.ordered > 0 && usesTable(f)
}

func (b *backlog) push(w waiting) {
	w.frame = slices.Clone(w.frame)
	b.frames = append(b.frames, w)
	b.count(w.frame, 1)
}

func (b *backlog) pop() {
	b.count(b.frames[0].frame, -1)
	if b.frames[0], b.frames = (waiting{}), b.frames[1:]; len(b.frames) == 0 {
		b.frames = nil
	}
}

func (b *backlog) count(f frame, change int) {
	b.bytes += change * (len(f) + waitingBytes)
	if usesTable(f) {
		b.ordered += change
	}
	if b.streams[f.stream()] += change; b.streams[f.stream()] == 0 {
		delete(b.streams, f.stream())
	}
}

// sendInOrder sends a frame of a stream or an acknowledgement of settings, or adds it to the backlog.
func (c *Conn) sendInOrder(from *side, f frame) {
	if w := (waiting{frame: f, from: from}); c.backlog.precedes(f) || !c.trySend(&w) {
		c.backlog.push(w)
	}
}

// sendBacklog sends as much of the backlog as the window allows.
func (c *Conn) sendBacklog() {
	for len(c.backlog.frames) > 0 && c.trySend(&c.backlog.frames[0]) {
		c.backlog.pop()
	}
}

// trySend sends as much of a frame as the window allows, and reports whether that was all. Neither server pads its frames.
func (c *Conn) trySend(w *waiting) bool {
	if w.kind() != http2.FrameData {
		c.out.ready = append(c.out.ready, w.frame...)
	} else {
		rest := w.payload()[w.sent:]
		n := int(min(int64(len(rest)), c.window.send))
		c.window.send, w.sent = c.window.send-int64(n), w.sent+n
		if w.from == c.http && n > 0 { // its own window limits its part of the backlog
			c.window.debt += int64(n)
			c.http.deliver(putWords(nil, http2.FrameWindowUpdate, 0, uint32(n)))
		}
		if n < len(rest) {
			if n > 0 {
				c.out.ready = putFrame(c.out.ready, http2.FrameData, 0, w.stream(), rest[:n])
			}
			return false
		}
		c.out.ready = putFrame(c.out.ready, http2.FrameData, w.flags(), w.stream(), rest)
	}
	if w.from == c.http && w.ends() {
		c.endHTTP(w.stream())
	}
	return true
}
