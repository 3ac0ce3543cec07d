package audit

import (
	"io"
	"os"
	"syscall"

	"gopkg.in/natefinch/lumberjack.v2"

	"github.com/holdfastdb/holdfast/services/failure"
)

// Config selects the output.
type Config struct {
	// Path is a file, "stdout", or empty for no log.
	Path string
	// SizeMB is the size at which the file is rotated. Backups is how many rotated files are kept; 0 keeps all.
	SizeMB, Backups uint32
}

// open opens the output. Only a regular file is rotated: renaming a device, a pipe or a link such
// as /dev/stdout would damage the system.
func (c *Config) open(stdout io.Writer) (io.WriteCloser, error) {
	if c.Path == "stdout" {
		return unclosed{stdout}, nil
	}
	if c.SizeMB == 0 {
		return nil, failure.New(failure.Config, "--audit-log-maxsize must be at least 1")
	}
	if info, err := os.Lstat(c.Path); err == nil && !info.Mode().IsRegular() {
		return os.OpenFile(c.Path, os.O_WRONLY|os.O_APPEND|syscall.O_NONBLOCK, 0) // fails for a pipe without a reader instead of waiting
	}
	file := &lumberjack.Logger{Filename: c.Path, MaxSize: int(c.SizeMB), MaxBackups: int(c.Backups)}
	_, err := file.Write(nil) // opens the file
	return file, err
}

type unclosed struct{ io.Writer }

func (unclosed) Close() error { return nil }
