package mvcc

import "fmt"

// TooLargeError means that a response is expected to exceed Encoder.BytesMax.
type TooLargeError struct {
	// Bytes is the size of the response, extrapolated from its first key-values.
	Bytes int64
}

func (e *TooLargeError) Error() string {
	return fmt.Sprintf("the response has about %d bytes", e.Bytes)
}

// PartBytes is the size of each part of a response but the last; see Encoder.Send.
const PartBytes = 256 << 10

// output collects an encoded response, whole or in parts.
type output struct {
	alloc Allocator
	send  func(part []byte, total int) error // nil for a whole response
	total int
	data  []byte
	err   error
}

func (e *Encoder) newOutput(alloc Allocator, total int) output {
	size := total
	if e.Send != nil {
		size = min(total, PartBytes)
	} else if e.Fits != nil {
		if err := e.Fits(int64(total)); err != nil {
			return output{err: err}
		}
	}
	return output{alloc: alloc, send: e.Send, total: total, data: alloc.Take(size)}
}

func (o *output) write(b []byte) {
	for o.send != nil && o.err == nil && len(o.data)+len(b) > PartBytes {
		n := PartBytes - len(o.data)
		o.err = o.send(append(o.data, b[:n]...), o.total)
		o.data, b = o.alloc.Take(PartBytes), b[n:]
	}
	o.data = append(o.data, b...)
}

// finish returns the whole response, or sends its last part.
func (o *output) finish() ([]byte, error) {
	switch {
	case o.err != nil:
		return nil, o.err
	case o.send != nil:
		return nil, o.send(o.data, o.total)
	}
	return o.data, nil
}
