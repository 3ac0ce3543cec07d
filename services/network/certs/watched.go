package certs

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfastdb/holdfast/services/base/failure"
)

const (
	// checkInterval is the minimum time between two reads of the same files.
	checkInterval = time.Second
	// settleTime is how long files must be unmodified before they are reloaded. That avoids a reload between
	// the writes of a certificate and its key, and between two certificates of a bundle.
	settleTime = 250 * time.Millisecond
)

// Watched is a value that is parsed from files and follows their changes. It is safe for concurrent
// use.
type Watched[T any] struct {
	logger *slog.Logger
	parse  func(contents [][]byte) (T, error)
	paths  []string
	// Consequence is logged to explain the effect of a failed reload. Change it only before the first use.
	Consequence string

	value   atomic.Pointer[T]
	problem atomic.Pointer[string] // the error of the last check, which has been logged, or nil
	created time.Time
	due     atomic.Int64 // time of the next check, as a duration since created

	mu       sync.Mutex // held during a check
	contents [][]byte   // the source of value
}

// Watch reads the files and passes their contents, in the order of paths, to parse. It calls parse
// again whenever the contents differ from the last accepted ones, one call at a time. parse must
// reject incomplete contents, and its errors must not quote secrets. The error of Watch names the
// files and is of kind failure.Config.
func Watch[T any](logger *slog.Logger, parse func(contents [][]byte) (T, error), paths ...string) (*Watched[T], error) {
	w := &Watched[T]{logger: logger, parse: parse, paths: paths, created: time.Now()}
	w.Consequence = "the previous ones stay in use"
	w.due.Store(int64(checkInterval))
	if _, err := w.load(); err != nil {
		return nil, failure.New(failure.Config, err.Error())
	}
	return w, nil
}

// Get returns the value of the last valid contents. At most once a second it rereads the files first;
// concurrent calls do not wait for that. All other calls only read the clock.
func (w *Watched[T]) Get() T {
	if now := time.Since(w.created); int64(now) >= w.due.Load() && w.mu.TryLock() {
		defer w.mu.Unlock()
		w.due.Store(int64(now + w.check()))
	}
	return *w.value.Load()
}

// Err returns an error if the files are missing or invalid at present. It rereads them like Get.
func (w *Watched[T]) Err() error {
	w.Get()
	if problem := w.problem.Load(); problem != nil {
		return errors.New(*problem)
	}
	return nil
}

// check reloads the value if the files have changed, and returns the time until the next check.
func (w *Watched[T]) check() time.Duration {
	if slices.ContainsFunc(w.paths, beingWritten) {
		return settleTime
	}
	changed, err := w.load()
	if err == nil {
		if w.problem.Swap(nil) != nil || changed {
			w.logger.Info("reloaded credentials", "files", w.paths)
		}
	} else if old := w.problem.Swap(new(err.Error())); old == nil || *old != err.Error() {
		w.logger.Warn("cannot reload credentials; "+w.Consequence, "files", w.paths, "error", err)
	}
	return checkInterval
}

func beingWritten(path string) bool {
	info, err := os.Stat(path)
	return err == nil && time.Since(info.ModTime()).Abs() < settleTime
}

// load reads the files and replaces the value if their contents are new and valid.
func (w *Watched[T]) load() (changed bool, err error) {
	contents := make([][]byte, len(w.paths))
	for i, path := range w.paths {
		if contents[i], err = os.ReadFile(path); err != nil {
			if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
				err = pathErr.Err
			}
			return false, fmt.Errorf("cannot read %s: %w", path, err)
		}
	}
	if w.contents != nil && slices.EqualFunc(contents, w.contents, bytes.Equal) {
		return false, nil
	}
	value, err := w.parse(contents)
	if err != nil {
		return false, fmt.Errorf("cannot use %s: %w", strings.Join(w.paths, " with "), err)
	}
	w.contents = contents
	w.value.Store(&value)
	return true, nil
}
