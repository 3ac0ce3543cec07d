package logging

import (
	"io"
	"os"

	"gopkg.in/natefinch/lumberjack.v2"
)

// This file opens the files of the log and of the audit log for rotation.

// OpenFile opens the file that rotation names, for appending, and reports whether it will be rotated.
// Only a regular or missing file is: renaming a device, a pipe or a link such as /dev/stdout would
// damage the system. Any other file is opened with the additional flags of os.OpenFile.
func OpenFile(rotation *lumberjack.Logger, flags int) (file io.WriteCloser, rotated bool, err error) {
	if info, statErr := os.Lstat(rotation.Filename); statErr == nil && !info.Mode().IsRegular() {
		file, err = os.OpenFile(rotation.Filename, os.O_WRONLY|os.O_APPEND|os.O_CREATE|flags, 0o600)
		return file, false, err
	}
	_, err = rotation.Write(nil) // opens the file
	return rotation, true, err
}
