package harness

import (
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// URLFlags returns the flags with which a standalone member or etcd listens on two URLs and advertises
// them. It is for suites that write their own command lines, and start them with package launch.
func URLFlags(client, peer string) []string {
	return []string{
		"--listen-client-urls=" + client, "--advertise-client-urls=" + client,
		"--listen-peer-urls=" + peer, "--initial-advertise-peer-urls=" + peer,
	}
}

// Probe requests a URL on a new connection. Without an answer, it returns the code 0 and the error's text.
func Probe(tb testing.TB, url string) (code int, body string) {
	tb.Helper()
	request, err := http.NewRequestWithContext(tb.Context(), http.MethodGet, url, nil)
	require.NoError(tb, err)
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	if err != nil {
		return 0, err.Error()
	}
	return response.StatusCode, string(data)
}

// AwaitProbe waits until a URL answers with the status code and a body that contains the text.
func AwaitProbe(tb testing.TB, url string, code int, text string, timeout, poll time.Duration) {
	tb.Helper()
	require.EventuallyWithT(tb, func(c *assert.CollectT) {
		got, body := Probe(tb, url)
		require.Equal(c, code, got, body)
		require.Contains(c, body, text)
	}, timeout, poll, url)
}
