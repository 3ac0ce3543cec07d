//go:build !linux

package scratch

import (
	"errors"
	"os"
)

func createUnnamed(string) (*os.File, error) { return nil, errors.ErrUnsupported }

// Link fails, because only Linux can give a name to a file that has none.
func Link(*os.File, string) error { return errors.ErrUnsupported }
