package audit

import (
	"io"
	"syscall"

	"gopkg.in/natefinch/lumberjack.v2"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/observe/logging"
)

// Config selects the output.
type Config struct {
	// Path is a file, "stdout", or empty for no log.
	Path string
	// SizeMB is the size at which the file is rotated. Backups is how many rotated files are kept; 0 keeps all.
	SizeMB, Backups uint32
}

// open opens the output. Only a regular file is rotated.
func (c *Config) open(stdout io.Writer) (io.WriteCloser, error) {
	if c.Path == "stdout" {
		return unclosed{stdout}, nil
	}
	if c.SizeMB == 0 {
		return nil, failure.New(failure.Config, "--audit-log-maxsize must be at least 1")
	}
	rotation := &lumberjack.Logger{Filename: c.Path, MaxSize: int(c.SizeMB), MaxBackups: int(c.Backups)}
	file, _, err := logging.OpenFile(rotation, syscall.O_NONBLOCK) // fails for a pipe without a reader instead of waiting
	return file, err
}

type unclosed struct{ io.Writer }

func (unclosed) Close() error { return nil }
