package bucket

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/holdfastdb/holdfast/services/base/clock"
)

const (
	// downloadAttempts is how many requests in a row may break without delivering a byte.
	downloadAttempts = 5
	downloadBackoff  = 200 * time.Millisecond
)

// download reads an object, and resumes where a broken or silent connection left off. Objects are immutable.
// Close may be called during Read.
type download struct {
	s3   *s3
	name string
	ctx  context.Context //nolint:containedctx // io.Reader has no context
	stop context.CancelFunc

	offset int64
	// body is the current response, or nil. abort ends its request.
	body  io.ReadCloser
	abort context.CancelFunc
}

func (s *s3) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	d := &download{s3: s, name: name}
	d.ctx, d.stop = context.WithCancel(ctx)
	if err := d.begin(); err != nil { //nolint:contextcheck // d.ctx is derived from ctx
		d.stop()
		return nil, err
	}
	return d, nil
}

// begin makes the first request. A service denies the read of a missing object if it doubts that the caller may list
// it, as Ceph does if s3:ListBucket is limited to a prefix. The listing then decides.
func (d *download) begin() error {
	err := d.request()
	if !errors.Is(err, errDenied) {
		return err
	}
	switch exists, err := Lists(d.ctx, d.s3, d.name); {
	case err != nil:
		return err
	case !exists:
		return fmt.Errorf("%s: %w", d.name, fs.ErrNotExist)
	}
	return d.request() // it may have been created since
}

// request asks for the rest of the object. The library retries until a response begins.
func (d *download) request() error {
	var options minio.GetObjectOptions
	if d.offset > 0 {
		options.Set("Range", fmt.Sprintf("bytes=%d-", d.offset))
	}
	ctx, abort := context.WithCancel(d.ctx)
	body, _, header, err := minio.Core{Client: d.s3.client}.GetObject(ctx, d.s3.bucket, d.s3.prefix+d.name, options)
	if err == nil && header.Get("Content-Range") == "" { // the response has the whole object
		_, err = io.CopyN(io.Discard, body, d.offset)
	}
	if err != nil {
		abort()
		return translate("s3:GetObject", d.name, err)
	}
	context.AfterFunc(ctx, func() { _ = body.Close() })
	d.body, d.abort = body, abort
	return nil
}

func (d *download) Read(p []byte) (int, error) {
	for attempt := 1; ; attempt++ {
		n, err := d.readOnce(p)
		d.offset += int64(n)
		switch {
		case err == nil, err == io.EOF: //nolint:errorlint // only the bare error is the end of the object
			return n, err
		case n > 0:
			return n, nil
		case attempt == downloadAttempts, errors.Is(err, ErrRefused), clock.Pause(d.ctx, time.Duration(attempt-1)*downloadBackoff) != nil:
			return 0, fmt.Errorf("%s: the download broke off after %d bytes: %w", d.name, d.offset, err)
		}
	}
}

func (d *download) readOnce(p []byte) (int, error) {
	if d.body == nil {
		if err := d.request(); err != nil {
			return 0, err
		}
	}
	n, err := d.body.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		d.abort()
		d.body = nil
	}
	return n, err
}

func (d *download) Close() error {
	d.stop()
	return nil
}
