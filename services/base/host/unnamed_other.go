//go:build !linux

package host

import (
	"errors"
	"os"
)

func createUnnamed(string) (*os.File, error) { return nil, errors.ErrUnsupported }

// LinkScratch fails, because only Linux can give a name to a file that has none.
func LinkScratch(*os.File, string) error { return errors.ErrUnsupported }
