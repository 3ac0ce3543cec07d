// Package bucket stores immutable objects in a directory or in S3-compatible storage.
package bucket

import (
	"context"
	"errors"
	"io"
	"iter"
	"net/url"
	"os"
	"strings"
	"time"
)

// ErrRefused is returned, wrapped, if the settings of a bucket are wrong, so that retrying cannot help.
var ErrRefused = errors.New("the bucket cannot be used")

// Bucket is a set of objects, whose names are slash-separated paths. An object appears whole or not at
// all, and is durable once the call that stored it has returned. The methods are safe for concurrent
// use. A transfer fails once it is silent, so callers need no deadline that assumes a speed.
type Bucket interface {
	// Create stores an object. It returns fs.ErrExist, wrapped, if the name is taken: of concurrent calls
	// with one name, at most one stores its data. After any other error the object may exist.
	Create(ctx context.Context, name string, data []byte) error
	// Upload stores a file as an object, under a name that nothing else uses. It may be repeated.
	Upload(ctx context.Context, name string, file *os.File) error
	// AbortUploads discards what unfinished calls of Upload below a directory have stored outside Unfinished.
	AbortUploads(ctx context.Context, dir string) error
	// Open reads an object. It returns fs.ErrNotExist, wrapped, if there is none.
	Open(ctx context.Context, name string) (io.ReadCloser, error)
	// List yields the objects below a directory whose names sort after the given one, in that order.
	List(ctx context.Context, dir, after string) iter.Seq2[Object, error]
	// Delete removes the objects that exist.
	Delete(ctx context.Context, names ...string) error
	// VersionRule returns "" unless a response has shown that the bucket keeps deleted objects as versions. It then
	// returns a lifecycle configuration that expires those.
	VersionRule() string
}

// Object is an entry of a listing. Size is in bytes.
type Object struct {
	Name     string
	Size     int64
	Modified time.Time
}

// Open returns the bucket at a location: a directory's path, file:///PATH or s3://BUCKET/PREFIX. It
// does not access the bucket. getenv supplies the AWS_* variables. Errors do not quote the location.
func Open(location string, getenv func(string) string) (Bucket, error) {
	if !strings.Contains(location, "://") {
		return directory(location), nil
	}
	u, err := url.Parse(location)
	switch {
	case err != nil:
		return nil, errors.New("it is not a valid URL")
	case u.User != nil:
		return nil, errors.New("the URL must not contain credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	case u.Scheme == "s3":
		transport, err := s3Transport(getenv("AWS_CA_BUNDLE"))
		if err != nil {
			return nil, err
		}
		return openS3(u, getenv, transport)
	case u.Scheme == "file" && u.Host == "" && u.Path != "" && u.RawQuery == "" && u.Fragment == "":
		return directory(u.Path), nil
	}
	return nil, errors.New("it must be a directory, file:///PATH or s3://BUCKET/PREFIX")
}

// Read returns the contents of an object.
func Read(ctx context.Context, b Bucket, name string) ([]byte, error) {
	object, err := b.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	defer object.Close()
	return io.ReadAll(object)
}

// Lists reports whether the listing of a bucket has an object, whose name must have a directory.
func Lists(ctx context.Context, b Bucket, name string) (bool, error) {
	dir, _, _ := strings.Cut(name, "/")
	for object, err := range b.List(ctx, dir, name[:len(name)-1]) {
		if err != nil || object.Name >= name {
			return object.Name == name, err
		}
	}
	return false, nil
}
