package history

import (
	"bufio"
	"bytes"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"os"
)

// spoolMemoryBytes is how much of a spool stays in memory.
const spoolMemoryBytes = 4 << 20

// spool is a list of steps that moves to a temporary file as it grows. The file has no name, so nothing is
// left behind if the process is killed.
type spool struct {
	dir     string
	encoder *gob.Encoder
	// The contents are those of file, which may be nil, followed by tail.
	file *os.File
	tail bytes.Buffer
}

func (s *spool) add(step Step) error {
	if s.encoder == nil {
		s.encoder = gob.NewEncoder(&s.tail)
	}
	if err := s.encoder.Encode(step); err != nil || s.tail.Len() < spoolMemoryBytes {
		return err
	}
	if err := s.flush(); err != nil {
		return fmt.Errorf("cannot keep the planned writes in a temporary file; choose another --temp-dir: %w", err)
	}
	return nil
}

func (s *spool) flush() (err error) {
	if s.file == nil {
		if s.file, err = os.CreateTemp(s.dir, "holdfast-undo-*.tmp"); err != nil {
			return err
		}
		if err := os.Remove(s.file.Name()); err != nil {
			return err
		}
	}
	_, err = s.tail.WriteTo(s.file)
	return err
}

func (s *spool) steps() iter.Seq2[Step, error] {
	return Sequence(func(emit func(Step) bool) error {
		var contents io.Reader = bytes.NewReader(s.tail.Bytes())
		if s.file != nil {
			contents = io.MultiReader(io.NewSectionReader(s.file, 0, math.MaxInt64), contents)
		}
		const bufferBytes = 256 << 10
		for decoder := gob.NewDecoder(bufio.NewReaderSize(contents, bufferBytes)); ; {
			var step Step
			if err := decoder.Decode(&step); errors.Is(err, io.EOF) {
				return nil
			} else if err != nil || !emit(step) {
				return err
			}
		}
	})
}

func (s *spool) close() {
	if s.file != nil {
		_ = s.file.Close() // the contents are not needed
	}
}
