package bucket

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// multipartBytes is enough for two parts.
const multipartBytes = 17 << 20

// slowCompletion is an S3 service in memory that is silent for a while when it completes an upload.
type slowCompletion struct {
	silence time.Duration
	// stores is set if the object appears even though the client has stopped waiting.
	stores bool
	ended  bool
}

func (s *slowCompletion) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Body != nil {
		_, _ = io.Copy(io.Discard, r.Body)
	}
	w := httptest.NewRecorder()
	w.Header().Set("ETag", `"tag"`)
	switch {
	case r.URL.Query().Has("uploads"):
		fmt.Fprint(w, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
	case r.Method == http.MethodHead && s.stores:
		w.Header().Set("Content-Length", fmt.Sprint(multipartBytes))
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
	case s.ended:
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprint(w, "<Error><Code>NoSuchUpload</Code></Error>")
	case r.Method == http.MethodPost:
		s.ended = true
		if clock.Pause(r.Context(), s.silence) != nil {
			return nil, errSilent
		}
		fmt.Fprint(w, "<CompleteMultipartUploadResult><Bucket>backups</Bucket></CompleteMultipartUploadResult>")
	}
	return w.Result(), nil
}

func TestTheCompletionOfAnUploadMayBeSilent(t *testing.T) {
	file, err := os.Create(filepath.Join(t.TempDir(), "snapshot"))
	require.NoError(t, err)
	defer file.Close()
	require.NoError(t, file.Truncate(multipartBytes))
	for name, c := range map[string]struct {
		service  slowCompletion
		succeeds bool
	}{
		"for 35 s":             {slowCompletion{silence: 35 * time.Second}, true},
		"for minutes":          {slowCompletion{silence: 5 * time.Minute}, true},
		"the response is lost": {slowCompletion{silence: time.Hour, stores: true}, true},
		"the upload is lost":   {slowCompletion{silence: time.Hour}, false},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				client, err := minio.New("s3.test", &minio.Options{
					Creds: credentials.NewStaticV4("id", "secret", ""), Region: "test", MaxRetries: s3Attempts,
					Transport: &silenceLimit{inner: &c.service},
				})
				require.NoError(t, err)
				err = (&s3{client: client, bucket: "backups"}).Upload(t.Context(), "snapshot", file)
				require.Equal(t, c.succeeds, err == nil, "%v", err)
			})
		})
	}
}
