package health_test

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/process/health"
)

func TestOwn(t *testing.T) {
	code, asked := http.StatusOK, ""
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked = r.URL.Path
		w.WriteHeader(code)
		_, _ = w.Write([]byte("so it is\n"))
	}))
	defer server.Close()
	at, err := url.Parse(server.URL)
	require.NoError(t, err)
	t.Setenv("http_proxy", "http://127.0.0.1:1") // not asked

	for _, host := range []string{"127.0.0.1", "0.0.0.0"} {
		var out bytes.Buffer
		require.NoError(t,
			health.OwnTLS(t.Context(), &out, "listen-metrics-urls", []string{host + ":" + at.Port()}, nil))
		require.Equal(t, "so it is\n", out.String())
		require.Equal(t, "/health", asked)
	}
	code = http.StatusServiceUnavailable
	var out bytes.Buffer
	err = health.OwnTLS(t.Context(), &out, "listen-metrics-urls", []string{at.Host}, nil)
	require.ErrorContains(t, err, `503 Service Unavailable: so it is`)
	require.True(t, failure.Is(err, failure.Unavailable))
	require.Empty(t, out.String())
	server.Close()
	require.True(t, failure.Is(health.OwnTLS(t.Context(), &out, "listen-metrics-urls", []string{at.Host}, nil),
		failure.Unavailable))
}

func TestNothingToAsk(t *testing.T) {
	err := health.OwnTLS(t.Context(), nil, "listen-metrics-urls", nil, nil)
	require.EqualError(t, err, "--listen-metrics-urls is empty: set it to the URL on which the process serves /health")
	require.True(t, failure.Is(err, failure.Config))
	for _, bad := range []string{"", "127.0.0.1:80", "https://127.0.0.1/", "http:///health", "://"} {
		require.True(t, failure.Is(health.Ask(t.Context(), nil, bad), failure.Config), bad)
	}
}
