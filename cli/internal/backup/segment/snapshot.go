package segment

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"

	"github.com/klauspost/compress/zstd"
)

var snapshotMagic = [4]byte{'H', 'F', 'B', 'D'}

// EncodeSnapshot writes the stored form of a snapshot file, encrypted if keys is not nil.
func EncodeSnapshot(to io.Writer, file io.Reader, keys *Keys) error {
	if err := binary.Write(to, binary.BigEndian, newPrefix(snapshotMagic, keys)); err != nil {
		return err
	}
	sealed, err := keys.encrypt(to)
	if err != nil {
		return err
	}
	return errors.Join(writeFrames(sealed, file), sealed.Close())
}

// frameBytes is how much of a snapshot file one frame holds. It equals the encoder's window, so larger frames
// would save little.
const frameBytes = 4 << 20

// writeFrames compresses a file as a sequence of frames, so that appendFrame has all the data of each.
func writeFrames(to io.Writer, file io.Reader) error {
	plain := bytes.NewBuffer(make([]byte, 0, frameBytes+bytes.MinRead))
	var frame []byte
	for {
		plain.Reset()
		if n, err := plain.ReadFrom(io.LimitReader(file, frameBytes)); n == 0 || err != nil {
			return err
		}
		frame = appendFrame(frame[:0], plain.Bytes())
		if _, err := to.Write(frame); err != nil {
			return err
		}
	}
}

// DecodeSnapshot writes the database of a stored snapshot, without the SHA-256 that ends a snapshot
// file, and then checks that hash. It returns the errors of to and from unchanged; others wrap
// ErrDamaged, ErrVersion or ErrKey.
func DecodeSnapshot(to io.Writer, from io.Reader, keys *Keys) error {
	in := &watchedReader{Reader: from}
	err := decodeSnapshot(to, in, keys)
	if in.err != nil {
		return in.err
	}
	return err
}

func decodeSnapshot(to io.Writer, from io.Reader, keys *Keys) error {
	var p prefix
	if binary.Read(from, binary.BigEndian, &p) != nil {
		return damaged("it is too short")
	}
	if err := p.check(snapshotMagic); err != nil {
		return err
	}
	opened, err := keys.decrypt(p, from)
	if err != nil {
		return err
	}
	file, err := zstd.NewReader(opened, zstd.WithDecoderConcurrency(1))
	if err != nil {
		return err
	}
	defer file.Close()
	// The last bytes read stay in the buffer, because they may be the hash.
	sum, buffer, held := sha256.New(), make([]byte, 1<<20), 0
	for to = io.MultiWriter(to, sum); ; {
		n, err := file.Read(buffer[held:])
		if held += n; held > sha256.Size {
			if _, err := to.Write(buffer[:held-sha256.Size]); err != nil {
				return err
			}
			held = copy(buffer, buffer[held-sha256.Size:held])
		}
		switch {
		case err == nil:
		case !errors.Is(err, io.EOF):
			return damaged("%v", err)
		case bytes.Equal(buffer[:held], sum.Sum(nil)):
			return nil
		default:
			return damaged("its SHA-256 does not match")
		}
	}
}

// watchedReader remembers a read error, which the layers above would report as damage.
type watchedReader struct {
	io.Reader
	err error
}

func (r *watchedReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		r.err = err
	}
	return n, err
}
