//go:build !linux

package store

import "os"

// forgetPages would give back the memory of pages that were read.
func (f *file) forgetPages() {}

// forgetBefore would do so for those before an address.
func (f *file) forgetBefore(uintptr) {}

// readAround would have the system read what lies around a page that it does not have.
func (f *file) readAround(bool) {}

// readAhead would have the system read a part of the file beside.
func readAhead(*os.File, int64, int64) {}
