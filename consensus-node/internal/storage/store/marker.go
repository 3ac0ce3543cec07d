package store

import (
	"errors"
	"fmt"
	"os"
)

// Suffixes of two empty files beside a database that override its checksum.
const (
	// acceptSuffix names the file with which an operator accepts changed data. Open deletes it when it has stored
	// a new checksum.
	acceptSuffix = ".accept"
	// markerSuffix names the file with which earlier releases, which store no checksum, remember changed data.
	markerSuffix = ".damaged"
)

// lostSuffix names the empty file beside a database that makes Open search it for lost values.
const lostSuffix = ".lost"

var errChangedBefore = errors.New("a check before the last restart found that stored key-values had changed on disk")

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// applyMarkers returns the damage of the database at path, given the result of its audit.
func applyMarkers(path string, changed error) error {
	switch {
	case exists(path + acceptSuffix):
		return nil
	case exists(path + markerSuffix):
		return errChangedBefore
	}
	return changed
}

// withAcceptHint adds the way to accept changed data to an error that reports it.
func withAcceptHint(path string, err error) error {
	if !errors.Is(err, errChanged) && !errors.Is(err, errChangedBefore) {
		return err
	}
	return acceptHint(path, err)
}

func acceptHint(path string, err error) error {
	return fmt.Errorf("%w (if no intact copy exists, creating the file %s accepts the data as it is at the next start or restore)", err, path+acceptSuffix)
}

// removeMarkers durably deletes the files that override the checksum of the database at path.
func removeMarkers(path string) error {
	if !exists(path+acceptSuffix) && !exists(path+markerSuffix) {
		return nil
	}
	return errors.Join(removeStale(path+markerSuffix), removeStale(path+acceptSuffix), syncDir(path))
}

// Accepts reports whether the next Open of the database at path takes its content as it is.
func Accepts(path string) bool { return exists(path + acceptSuffix) }

// AcceptLike makes Accepts true for the copy of a database at path if it is true for the original.
func AcceptLike(path, original string) error {
	if !Accepts(original) {
		return nil
	}
	return os.WriteFile(path+acceptSuffix, nil, 0o600)
}
