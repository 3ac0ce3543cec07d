package bucket

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// s3 is a bucket in S3-compatible storage.
type s3 struct {
	client *minio.Client
	bucket string
	// prefix is empty or ends with a slash.
	prefix string
	// versioned is set once a response has named a version.
	versioned atomic.Bool
}

// s3Attempts is how often the library tries a request.
const s3Attempts = 4

// misplacedParameter matches a parameter in a URL's path. Without its endpoint, the backup would go to Amazon.
var misplacedParameter = regexp.MustCompile(`[&;,/# ](endpoint=https?:|(use_path_style|credentials)=)|[&;#]region=`)

func openS3(u *url.URL, getenv func(string) string, transport http.RoundTripper) (Bucket, error) {
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return nil, errors.New("its parameters are malformed")
	}
	for name := range query {
		if !slices.Contains([]string{"endpoint", "region", "use_path_style", "credentials"}, name) {
			return nil, fmt.Errorf("unknown parameter %q: use endpoint, region, use_path_style or credentials", name)
		}
	}
	configured := cmp.Or(query.Get("endpoint"), getenv("AWS_ENDPOINT_URL_S3"), getenv("AWS_ENDPOINT_URL"))
	switch {
	case u.Port() != "" && configured == "": // with an endpoint, it can be Ceph's TENANT:BUCKET
		return nil, errors.New("the bucket's name must follow s3://; give the server as ?endpoint=URL")
	case misplacedParameter.MatchString(cmp.Or(u.RawPath, u.Path) + "#" + u.Fragment):
		return nil, errors.New("its first parameter must follow a question mark; " +
			"if an existing backup has that text in its prefix, write each = there as %3D")
	}
	if err := s3utils.CheckValidBucketName(u.Host); err != nil {
		return nil, err
	}
	endpoint, err := url.Parse(cmp.Or(configured, "https://s3.amazonaws.com"))
	if err != nil || endpoint.Scheme != "http" && endpoint.Scheme != "https" || endpoint.User != nil || strings.Trim(endpoint.Path, "/") != "" {
		return nil, errors.New("the endpoint must be http://HOST[:PORT] or https://HOST[:PORT]")
	}
	lookup, ok := map[string]minio.BucketLookupType{
		"": minio.BucketLookupAuto, "true": minio.BucketLookupPath, "false": minio.BucketLookupDNS,
	}[query.Get("use_path_style")]
	if !ok {
		return nil, errors.New("use_path_style must be true or false")
	}
	creds, err := s3Credentials(query.Get("credentials"), getenv)
	if err != nil {
		return nil, err
	}
	client, err := minio.New(endpoint.Host, &minio.Options{
		Creds: creds, Transport: &silenceLimit{inner: transport}, Secure: endpoint.Scheme == "https",
		BucketLookup: lookup, MaxRetries: s3Attempts,
		Region: cmp.Or(query.Get("region"), getenv("AWS_REGION"), getenv("AWS_DEFAULT_REGION")),
	})
	if err != nil {
		return nil, err
	}
	// The library replaces any of Amazon's endpoints with the dual-stack one, which private DNS in a VPC may not cover.
	client.SetS3EnableDualstack(configured == "" || strings.Contains(endpoint.Host, "dualstack"))
	return &s3{client: client, bucket: u.Host, prefix: strings.TrimPrefix(strings.Trim(u.Path, "/")+"/", "/")}, nil
}

// s3Transport returns the library's transport. If bundle names a PEM file, its CAs replace the system's.
func s3Transport(bundle string) (*http.Transport, error) {
	transport, err := minio.DefaultTransport(true)
	if err != nil {
		return nil, err
	}
	transport.ResponseHeaderTimeout = 0 // silenceLimit replaces it
	if bundle == "" {
		return transport, nil
	}
	data, err := os.ReadFile(bundle)
	if err != nil {
		return nil, fmt.Errorf("AWS_CA_BUNDLE: %w", err)
	}
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	transport.TLSClientConfig.RootCAs = x509.NewCertPool()
	if err != nil || !transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("AWS_CA_BUNDLE: %s has no PEM certificate", bundle)
	}
	return transport, nil
}

// s3Credentials returns the chosen source of credentials. There is no fallback from one to the next, so the
// cloud's metadata service is contacted only with credentials=iam.
func s3Credentials(source string, getenv func(string) string) (*credentials.Credentials, error) {
	switch source {
	case "", "env":
		id, secret := getenv("AWS_ACCESS_KEY_ID"), getenv("AWS_SECRET_ACCESS_KEY")
		if id == "" || secret == "" {
			return nil, errors.New("no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or add credentials=file or credentials=iam to the URL")
		}
		return credentials.NewStaticV4(id, secret, getenv("AWS_SESSION_TOKEN")), nil
	case "file":
		file := &credentials.FileAWSCredentials{
			Filename: getenv("AWS_SHARED_CREDENTIALS_FILE"), Profile: getenv("AWS_PROFILE"),
		}
		return credentials.New(profileWithKeys{file}), nil
	case "iam":
		return credentials.NewIAM(""), nil
	}
	return nil, errors.New("credentials must be env, file or iam")
}

// profileWithKeys refuses a profile that gives no keys, for which the library would send unsigned requests.
type profileWithKeys struct{ credentials.Provider }

// RetrieveWithCredContext implements credentials.Provider.
func (p profileWithKeys) RetrieveWithCredContext(c *credentials.CredContext) (credentials.Value, error) {
	value, err := p.Provider.RetrieveWithCredContext(c)
	if err == nil && value.AccessKeyID == "" {
		err = fmt.Errorf("%w: the AWS profile gives no keys, and role_arn is not supported: "+
			"use a profile with keys or a credential_process, or credentials=iam", ErrRefused)
	}
	return value, err
}

// errDenied is wrapped, together with ErrRefused, if the credentials are valid but lack a permission.
var errDenied = errors.New("denied")

// translate maps the service's errors to those of Bucket. action is the permission that the request needs.
func translate(action, name string, err error) error {
	if err == nil {
		return nil
	}
	switch response := minio.ToErrorResponse(err); {
	case response.Code == "NoSuchKey":
		err = fs.ErrNotExist
	case response.StatusCode == http.StatusPreconditionFailed:
		err = fs.ErrExist
	case response.Code == "AccessDenied": // also within a response with status 200
		return fmt.Errorf("%w: %s: %s was %w: %w", ErrRefused, name, action, errDenied, err)
	case slices.Contains([]string{"RequestTimeout", "IncompleteBody", "BadDigest"}, response.Code):
		// A broken transfer has status 400, like a wrong region or an expired token, but a retry can succeed.
	case response.Code == "NoSuchBucket", slices.Contains([]int{
		http.StatusMovedPermanently, http.StatusBadRequest, http.StatusUnauthorized, http.StatusForbidden,
		http.StatusMethodNotAllowed, http.StatusNotImplemented,
	}, response.StatusCode):
		return fmt.Errorf("%w: %s: %w", ErrRefused, name, err)
	}
	return fmt.Errorf("%s: %w", name, err)
}

// putOptions has the service check an MD5 of each request. Not every service accepts the alternative,
// a signature for each chunk.
func putOptions() minio.PutObjectOptions {
	return minio.PutObjectOptions{ContentType: "application/octet-stream", SendContentMd5: true, DisableContentSha256: true}
}

func (s *s3) Create(ctx context.Context, name string, data []byte) error {
	options := putOptions()
	options.DisableMultipart = true
	options.SetMatchETagExcept("*")
	stored, err := s.client.PutObject(ctx, s.bucket, s.prefix+name, bytes.NewReader(data), int64(len(data)), options)
	s.noteVersion(stored.VersionID)
	return translate("s3:PutObject", name, err)
}

// noteVersion records the version in a response. A bucket whose versioning is suspended names the version "null".
func (s *s3) noteVersion(id string) {
	if id != "" && id != "null" {
		s.versioned.Store(true)
	}
}

func (s *s3) VersionRule() string {
	if !s.versioned.Load() {
		return ""
	}
	prefix, _ := json.Marshal(s.prefix) // a string always encodes
	return `{"Rules":[{"Status":"Enabled","Filter":{"Prefix":` + string(prefix) + `},` +
		`"NoncurrentVersionExpiration":{"NoncurrentDays":7},"Expiration":{"ExpiredObjectDeleteMarker":true}}]}`
}

func (s *s3) Upload(ctx context.Context, name string, file *os.File) error {
	info, err := file.Stat()
	if err != nil {
		return err
	}
	_, err = s.client.PutObject(ctx, s.bucket, s.prefix+name, io.NewSectionReader(file, 0, info.Size()), info.Size(), putOptions())
	// If the response to a completion is lost, the library's retry finds the upload gone.
	if minio.ToErrorResponse(err).Code == "NoSuchUpload" {
		stored, statErr := s.client.StatObject(ctx, s.bucket, s.prefix+name, minio.StatObjectOptions{})
		if statErr == nil && stored.Size == info.Size() {
			return nil
		}
	}
	return translate("s3:PutObject", name, err)
}

func (s *s3) AbortUploads(ctx context.Context, dir string) error {
	const pageUploads = 1000
	core := minio.Core{Client: s.client}
	for page := (minio.ListMultipartUploadsResult{IsTruncated: true}); page.IsTruncated; {
		var err error
		page, err = core.ListMultipartUploads(ctx, s.bucket, s.prefix+dir+"/", page.NextKeyMarker, page.NextUploadIDMarker, "", pageUploads)
		for _, upload := range page.Uploads {
			err = cmp.Or(err, core.AbortMultipartUpload(ctx, s.bucket, upload.Key, upload.UploadID))
		}
		if err != nil && minio.ToErrorResponse(err).Code != "NoSuchUpload" {
			return translate("s3:ListBucketMultipartUploads or s3:AbortMultipartUpload", dir, err)
		}
	}
	return nil
}

func (s *s3) List(ctx context.Context, dir, after string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		options := minio.ListObjectsOptions{Prefix: s.prefix + dir + "/", Recursive: true}
		if after != "" {
			options.StartAfter = s.prefix + after
		}
		for object := range s.client.ListObjectsIter(ctx, s.bucket, options) {
			listed := Object{strings.TrimPrefix(object.Key, s.prefix), object.Size, object.LastModified}
			if !yield(listed, translate("s3:ListBucket", dir, object.Err)) || object.Err != nil {
				return
			}
		}
		if err := ctx.Err(); err != nil { // the library then ends the listing without an error
			yield(Object{}, err)
		}
	}
}

func (s *s3) Delete(ctx context.Context, names ...string) error {
	if err := s.deleteBatch(ctx, names); !errors.Is(err, errDenied) {
		return err
	}
	// Ceph 16 denies every batch if s3:DeleteObject is limited to a prefix, but allows single deletions.
	for _, name := range names {
		err := s.client.RemoveObject(ctx, s.bucket, s.prefix+name, minio.RemoveObjectOptions{})
		if err = translate("s3:DeleteObject", name, err); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func (s *s3) deleteBatch(ctx context.Context, names []string) error {
	var objects []minio.ObjectInfo
	for _, name := range names {
		objects = append(objects, minio.ObjectInfo{Key: s.prefix + name})
	}
	results, err := s.client.RemoveObjectsWithIter(ctx, s.bucket, slices.Values(objects), minio.RemoveObjectsOptions{})
	if err != nil {
		return err
	}
	for result := range results {
		s.noteVersion(result.DeleteMarkerVersionID)
		failed := translate("s3:DeleteObject", result.ObjectName, result.Err)
		if err == nil && !errors.Is(failed, fs.ErrNotExist) {
			err = failed
		}
	}
	return cmp.Or(err, ctx.Err())
}
