package bucket

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/testutil"
)

const emptyResponse = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"

// uploader returns a function that uploads to a server which handles each request with serve, and is then silent.
func uploader(t *testing.T, serve func(body io.Reader) (response string)) func(size int) error {
	t.Helper()
	transport, err := s3Transport("")
	require.NoError(t, err)
	transport.Proxy = nil
	transport.DisableKeepAlives = true
	transport.DialContext = func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go func() {
			if request, err := http.ReadRequest(bufio.NewReader(server)); err == nil {
				_, _ = io.WriteString(server, serve(request.Body))
			}
		}()
		return client, nil
	}
	limited := &silenceLimit{inner: transport}
	return func(size int) error {
		body := bytes.NewReader(make([]byte, size))
		request, err := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://s3.test", body)
		require.NoError(t, err)
		response, err := limited.RoundTrip(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		_, err = io.ReadAll(response.Body)
		return err
	}
}

func TestASlowUploadSucceeds(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		upload := uploader(t, func(body io.Reader) string {
			for err := error(nil); err == nil; time.Sleep(time.Second) {
				_, err = io.CopyN(io.Discard, body, 64<<10)
			}
			return emptyResponse
		})
		began := time.Now()
		require.NoError(t, upload(16<<20))
		require.Greater(t, time.Since(began), 4*time.Minute)
	})
}

func TestAnUploadThatABufferHidesSucceedsOnARetry(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		upload := uploader(t, func(body io.Reader) string {
			_, _ = io.Copy(io.Discard, body)
			time.Sleep(3 * silenceMax)
			return emptyResponse
		})
		require.ErrorIs(t, upload(1<<20), errSilent)
		require.ErrorIs(t, upload(1<<20), errSilent)
		require.ErrorIs(t, upload(100), errSilent)
		require.NoError(t, upload(1<<20))
	})
}

func TestSilenceEndsARequest(t *testing.T) {
	for name, serve := range map[string]func(io.Reader) string{
		"in the request": func(io.Reader) string { return "" },
		"in the response": func(body io.Reader) string {
			_, _ = io.Copy(io.Discard, body)
			return "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\npart"
		},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				began := time.Now()
				require.ErrorIs(t, uploader(t, serve)(1<<20), errSilent)
				require.Equal(t, silenceMax, time.Since(began))
			})
		})
	}
}
