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

	"github.com/holdfastdb/holdfast/services/base/host"
)

const (
	// spoolMemoryBytes is how much of a spool stays in memory.
	spoolMemoryBytes = 4 << 20
	// spoolWithoutFileBytes is that limit if no file can be created, as in a read-only container.
	spoolWithoutFileBytes = 32 << 20
)

// ErrSpool is returned, wrapped, if a large plan cannot be written to Options.TempDir.
var ErrSpool = errors.New("cannot keep the planned writes in a temporary file")

// spool is a list of steps that moves to a temporary file as it grows. The file has no name, so nothing is
// left behind if the process is killed.
type spool struct {
	dir     string
	encoder *gob.Encoder
	// The contents are those of file, which may be nil, followed by tail.
	file *os.File
	tail bytes.Buffer
	// noFile is the error from creating the file.
	noFile error
}

func (s *spool) add(step Step) error {
	if s.encoder == nil {
		s.encoder = gob.NewEncoder(&s.tail)
	}
	if err := s.encoder.Encode(step); err != nil || s.tail.Len() < spoolMemoryBytes {
		return err
	}
	if err := s.flush(); err != nil {
		return fmt.Errorf("%w: %w", ErrSpool, err)
	}
	return nil
}

func (s *spool) flush() (err error) {
	if s.file == nil && s.noFile == nil {
		s.file, s.noFile = host.CreateScratch(s.dir)
	}
	if s.file == nil {
		if s.tail.Len() < spoolWithoutFileBytes {
			return nil
		}
		return s.noFile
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
