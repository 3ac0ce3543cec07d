package h2split

import (
	"encoding/binary"
	"errors"
	"io"
	"slices"

	"golang.org/x/net/http2"
)

// Sizes and defaults that RFC 9113 defines.
const (
	frameHeaderBytes = 9
	settingBytes     = 6
	priorityBytes    = 5
	pingBytes        = 8
	initialWindow    = 1<<16 - 1
	streamIDMax      = 1<<31 - 1
	headerTableBytes = 4 << 10
	// FrameBytesMax is the limit on a frame's payload.
	FrameBytesMax = 16 << 10
)

var (
	errMalformed = errors.New("h2split: malformed or oversized HTTP/2 frame")
	errPingFlood = errors.New("h2split: the client sends pings and does not read the replies")
	errStuck     = errors.New("h2split: the client sends frames and gives no credit for the responses")
)

// frame is an HTTP/2 frame that begins with its whole header (RFC 9113, section 4.1).
type frame []byte

func (f frame) length() int               { return int(f[0])<<16 | int(f[1])<<8 | int(f[2]) }
func (f frame) kind() http2.FrameType     { return http2.FrameType(f[3]) }
func (f frame) flags() http2.Flags        { return http2.Flags(f[4]) }
func (f frame) has(flag http2.Flags) bool { return f.flags().Has(flag) }
func (f frame) stream() uint32            { return uint31(f[5:]) }
func (f frame) payload() []byte           { return f[frameHeaderBytes:] }

func uint31(b []byte) uint32 { return binary.BigEndian.Uint32(b) & streamIDMax }

// hiddenType is an undefined type of frame, which a server ignores.
const hiddenType = 0xff

func (f frame) hide() { f[3] = hiddenType }

// ends reports whether f is the last frame that its sender may send on the stream.
func (f frame) ends() bool {
	kind := f.kind()
	return kind == http2.FrameRSTStream || (kind == http2.FrameData || kind == http2.FrameHeaders) && f.has(http2.FlagDataEndStream)
}

// continued reports whether a CONTINUATION frame must follow f.
func (f frame) continued() bool {
	return (f.kind() == http2.FrameHeaders || f.kind() == http2.FrameContinuation) && !f.has(http2.FlagHeadersEndHeaders)
}

// fragment returns the part of a header block that a HEADERS or CONTINUATION frame carries.
func (f frame) fragment() ([]byte, error) {
	p, start, padding := f.payload(), 0, 0
	if f.kind() == http2.FrameContinuation {
		return p, nil
	}
	if f.has(http2.FlagHeadersPadded) {
		if start++; len(p) > 0 {
			padding = int(p[0])
		}
	}
	if f.has(http2.FlagHeadersPriority) {
		start += priorityBytes
	}
	if start+padding > len(p) {
		return nil, errMalformed
	}
	return p[start : len(p)-padding], nil
}

// AppendFrame reads one frame from r and appends it to data. A payload above FrameBytesMax is an error.
func AppendFrame(data []byte, r io.Reader) ([]byte, error) {
	start := len(data)
	data = append(data, make([]byte, frameHeaderBytes)...)
	if _, err := io.ReadFull(r, data[start:]); err != nil {
		return nil, err
	}
	length := frame(data[start:]).length()
	if length > FrameBytesMax {
		return nil, errMalformed
	}
	data = slices.Grow(data, length)[:len(data)+length]
	_, err := io.ReadFull(r, data[start+frameHeaderBytes:])
	return data, err
}

// cutFrame splits off the first frame of data. It returns a nil frame if that is incomplete.
func cutFrame(data []byte) (first frame, rest []byte) {
	if len(data) < frameHeaderBytes || len(data) < frameHeaderBytes+frame(data).length() {
		return nil, data
	}
	size := frameHeaderBytes + frame(data).length()
	return data[:size], data[size:]
}

// cutUnit is like cutFrame, but keeps a HEADERS frame and its CONTINUATION frames together, because
// no other frame may come between them.
func cutUnit(data []byte) (unit frame, rest []byte) {
	f, rest := cutFrame(data)
	for f != nil && f.continued() {
		f, rest = cutFrame(rest)
	}
	if f == nil {
		return nil, data
	}
	return data[:len(data)-len(rest)], rest
}

func putFrame(out []byte, kind http2.FrameType, flags http2.Flags, stream uint32, payload []byte) []byte {
	out = binary.BigEndian.AppendUint32(out, uint32(len(payload))<<8|uint32(kind))
	return append(binary.BigEndian.AppendUint32(append(out, byte(flags)), stream), payload...)
}

// putWords appends a frame without flags whose payload consists of 32-bit values.
func putWords(out []byte, kind http2.FrameType, stream uint32, words ...uint32) []byte {
	payload := make([]byte, 0, 8)
	for _, word := range words {
		payload = binary.BigEndian.AppendUint32(payload, word)
	}
	return putFrame(out, kind, 0, stream, payload)
}

func putSetting(out []byte, id http2.SettingID, value uint32) []byte {
	return putFrame(out, http2.FrameSettings, 0, 0, binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint16(nil, uint16(id)), value))
}

// putHeaders appends the frames of a header block that replaces the one that began with original.
func putHeaders(out []byte, original frame, block []byte) []byte {
	kind, flags := http2.FrameHeaders, original.flags()&http2.FlagHeadersEndStream
	for len(block) > FrameBytesMax {
		out = putFrame(out, kind, flags, original.stream(), block[:FrameBytesMax])
		kind, flags, block = http2.FrameContinuation, 0, block[FrameBytesMax:]
	}
	return putFrame(out, kind, flags|http2.FlagHeadersEndHeaders, original.stream(), block)
}
