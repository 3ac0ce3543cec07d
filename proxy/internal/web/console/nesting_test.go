package console

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/proxy/internal/web/access"
)

func TestAnUnfinishedBodyIsRefusedAtTheDepthLimit(t *testing.T) {
	anonymous := func(ctx context.Context, _ *http.Request) context.Context { return ctx }
	server := httptest.NewServer(New(Config{AsClient: anonymous, Writes: true, Reach: access.Machine}))
	t.Cleanup(server.Close)
	for _, route := range []string{"login", "edit"} {
		for name, level := range map[string]string{"arrays": "[", "objects": `{"text":`} {
			t.Run(route+"/"+name, func(t *testing.T) {
				t.Parallel()
				conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", server.Listener.Addr().String())
				require.NoError(t, err)
				defer conn.Close()
				require.NoError(t, conn.SetDeadline(time.Now().Add(10*time.Second)))
				const header = "Host: localhost\r\nContent-Type: application/json\r\nContent-Length: 20000\r\n"
				body := `{"x":` + strings.Repeat(level, 1000)
				_, err = fmt.Fprintf(conn, "POST /api/%s HTTP/1.1\r\n%s\r\n%s", route, header, body)
				require.NoError(t, err)
				response, err := http.ReadResponse(bufio.NewReader(conn), nil)
				require.NoError(t, err)
				require.NoError(t, response.Body.Close())
				require.Equal(t, http.StatusBadRequest, response.StatusCode)
			})
		}
	}
}
