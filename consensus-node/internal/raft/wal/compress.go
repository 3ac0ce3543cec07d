package wal

import (
	"errors"

	"github.com/holdfastdb/holdfast/services/data/compression"
)

// A recordCompressed starts with one byte, which is 1 if it starts a new frame, and the size of the records that it holds.
const compressedHeadSize = 5

// compressor packs the records of a group into one compressed record.
type compressor struct {
	encoder compression.Encoder
	inFrame bool // this process has written a compressed record to the current segment
	packed  group
	parts   [][]byte
}

// packedBound returns the most bytes that a group takes in packed form.
func packedBound(g *group) int64 {
	return groupHeaderSize + align(recordHeaderSize+compressedHeadSize+int64(compression.Bound(int(g.size()))))
}

// pack returns g in packed form, which must be written before the next call.
func (c *compressor) pack(g *group) (*group, error) {
	c.parts = g.appendParts(c.parts[:0], groupHeaderSize)
	defer clear(c.parts)
	starts := byte(0)
	if !c.inFrame {
		c.encoder.Restart()
		c.inFrame, starts = true, 1
	}
	data, err := c.encoder.Encode(c.parts...)
	if err != nil {
		return nil, err
	}
	p := &c.packed
	p.reset()
	start := p.begin()
	p.buf = append(order.AppendUint32(append(p.buf, starts), uint32(g.size()-groupHeaderSize)), data...)
	return p, p.end(start, recordCompressed, 0)
}

// unpack returns the records in a recordCompressed, whose lengths are checked.
func (s *scan) unpack(seg *segment, payload []byte) ([]byte, error) {
	if seg.version < versionCompressed || len(payload) < compressedHeadSize {
		return nil, errors.New("unexpected compressed record")
	}
	if payload[0] == 1 {
		s.decoder.Restart()
	}
	records, err := s.decoder.Decode(payload[compressedHeadSize:], int(order.Uint32(payload[1:])))
	for rest := records; len(rest) > 0; rest = rest[recordExtent(rest):] {
		if recordExtent(rest) == 0 {
			return nil, errors.New("a record is longer than the compressed record that holds it")
		}
	}
	return records, err
}
