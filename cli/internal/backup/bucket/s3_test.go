package bucket

import (
	"io/fs"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// emptyService is a transport that records the requests, and has no object. No request leaves the process.
type emptyService struct{ requests []*http.Request }

func (s *emptyService) RoundTrip(r *http.Request) (*http.Response, error) {
	s.requests = append(s.requests, r)
	w := httptest.NewRecorder()
	w.WriteHeader(http.StatusNotFound)
	return w.Result(), nil
}

// readFrom reads an object at a location, and returns the requests.
func readFrom(t *testing.T, location string, env map[string]string) ([]*http.Request, error) {
	t.Helper()
	u, err := url.Parse(location)
	require.NoError(t, err)
	service := &emptyService{}
	b, err := openS3(u, func(name string) string { return env[name] }, service)
	require.NoError(t, err)
	_, err = Read(t.Context(), b, "segments/1")
	return service.requests, err
}

func TestAConfiguredEndpointIsKept(t *testing.T) {
	for endpoint, want := range map[string]string{
		"https://s3.eu-west-1.amazonaws.com":           "backups.s3.eu-west-1.amazonaws.com",
		"https://s3.dualstack.eu-west-1.amazonaws.com": "backups.s3.dualstack.eu-west-1.amazonaws.com",
		"": "backups.s3.dualstack.eu-west-1.amazonaws.com",
	} {
		env := map[string]string{"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_ENDPOINT_URL": endpoint}
		requests, err := readFrom(t, "s3://backups?region=eu-west-1", env)
		require.ErrorIs(t, err, fs.ErrNotExist)
		require.Equal(t, want, requests[0].URL.Host)
	}
}

func TestAProfileWithoutKeysSendsNoRequest(t *testing.T) {
	file := filepath.Join(t.TempDir(), "credentials")
	const profiles = "[keys]\naws_access_key_id=id\naws_secret_access_key=secret\n" +
		"[role]\nrole_arn=arn:aws:iam::123456789012:role/backup\nsource_profile=keys\n"
	require.NoError(t, os.WriteFile(file, []byte(profiles), 0o600))
	read := func(profile string) ([]*http.Request, error) {
		env := map[string]string{"AWS_SHARED_CREDENTIALS_FILE": file, "AWS_PROFILE": profile}
		return readFrom(t, "s3://backups?region=test&endpoint=http://s3.test&credentials=file", env)
	}
	requests, err := read("role")
	require.Empty(t, requests)
	require.ErrorIs(t, err, ErrRefused)
	require.ErrorContains(t, err, "role_arn")

	requests, err = read("keys")
	require.ErrorIs(t, err, fs.ErrNotExist)
	require.Contains(t, requests[0].Header.Get("Authorization"), "Credential=id/")
}

func TestAMistypedURLIsNotSentToAmazon(t *testing.T) {
	for location, want := range map[string]string{
		"s3://minio.test:9000/backups":           "?endpoint=URL",
		"s3://backups/a&endpoint=http://s3.test": "question mark",
		"s3://backups/a#endpoint=http://s3.test": "question mark",
	} {
		_, err := Open(location, func(string) string { return "" })
		require.ErrorContains(t, err, want)
	}
}

// Release 0.7 took a misplaced parameter for a part of the prefix, and stored its backup there.
func TestAPrefixThatLooksLikeAParameterCanBeNamed(t *testing.T) {
	env := map[string]string{
		"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret",
		"AWS_ENDPOINT_URL": "http://s3.test", "AWS_REGION": "test",
	}
	requests, err := readFrom(t, "s3://backups/a&region%3Dtest", env)
	require.ErrorIs(t, err, fs.ErrNotExist)
	require.Equal(t, "/backups/a&region=test/segments/1", requests[0].URL.Path)

	_, err = Open("s3://backups/a&region=test", func(name string) string { return env[name] })
	require.ErrorContains(t, err, "%3D")
}

// Ceph names a tenant's bucket TENANT:BUCKET, which looks like a server's address if the bucket's name is a number.
func TestANumberedBucketOfATenantCanBeNamed(t *testing.T) {
	env := map[string]string{"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"}
	requests, err := readFrom(t, "s3://tenant:2024/a?region=test&endpoint=http://s3.test", env)
	require.ErrorIs(t, err, fs.ErrNotExist)
	require.Equal(t, "s3.test", requests[0].URL.Host)
	require.Equal(t, "/tenant:2024/a/segments/1", requests[0].URL.Path)
}

// Ceph 16 denies a request for several objects as a whole if s3:DeleteObject is limited to a prefix.
func TestADeniedBatchIsDeletedOneByOne(t *testing.T) {
	requests := make(chan string, 10)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests <- r.Method + " " + r.URL.Path
		if r.Method == http.MethodDelete && strings.HasPrefix(r.URL.Path, "/backups/allowed/") {
			w.WriteHeader(http.StatusNoContent)
		} else {
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	defer server.Close()
	env := map[string]string{"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"}
	b, err := Open("s3://backups?region=test&endpoint="+server.URL, func(name string) string { return env[name] })
	require.NoError(t, err)

	require.NoError(t, b.Delete(t.Context(), "allowed/1", "allowed/2"))
	require.ErrorContains(t, b.Delete(t.Context(), "other/1", "other/2"), "other/1: s3:DeleteObject was denied")
	for _, want := range []string{
		"POST /backups/", "DELETE /backups/allowed/1", "DELETE /backups/allowed/2",
		"POST /backups/", "DELETE /backups/other/1",
	} {
		require.Equal(t, want, <-requests)
	}
	require.Empty(t, requests, "the first denial ends the call")
}
