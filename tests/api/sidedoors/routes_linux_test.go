package sidedoors

import (
	"context"
	"crypto/tls"
	"encoding/hex"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"

	"google.golang.org/genproto/googleapis/api/annotations"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// route is one HTTP request.
type route struct{ method, path, body string }

// pattern matches the routes that the source registers. Profiles and their routes are off by default.
var pattern = regexp.MustCompile(`"(GET|POST|PUT|DELETE) (/[a-z/]*)"|Handle(?:Func)?\("()(/[a-z/]*)"`)

// routes returns a request for each route of the JSON API, and for each that a server's source names.
var routes = sync.OnceValue(func() (all []route) {
	for _, method := range methods() {
		rule, _ := proto.GetExtension(method.Options(), annotations.E_Http).(*annotations.HttpRule)
		if path := rule.GetPost(); path != "" {
			all = append(all, route{http.MethodPost, path, string(must(protojson.Marshal(requestsFor(method)[0])))})
		}
	}
	key := hex.EncodeToString([]byte(secretKey))
	query := fmt.Sprintf("?key=%s&prefix=%s&revision=2&reveal", key, key[:2])
	edit := fmt.Sprintf(`{"key": %q, "opened": "2", "text": "", "save": true}`, hex.EncodeToString([]byte(victimKey)))
	for _, module := range []string{"proxy", "consensus-node", "watch-hub", "lease-service", "services", "deploy"} {
		dir := filepath.Join(must(framework.Root()), module)
		err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			if strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go") {
				for _, found := range pattern.FindAllStringSubmatch(string(must(os.ReadFile(path))), -1) {
					all = append(all, route{found[1], found[2] + found[4] + query, edit})
				}
			}
			return err
		})
		must(0, err)
	}
	return all
})

// tryRoutes requests every route at an address. config is nil for plaintext. It calls answered once the plain reads
// of keys have ended; other routes may stream until ctx ends.
func (f *findings) tryRoutes(ctx context.Context, address string, config *tls.Config, answered func()) {
	transport, base := &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}, "http://"+address
	if config != nil {
		base = "https://" + address
	}
	var requests, reads sync.WaitGroup
	defer requests.Wait()
	defer answered()
	defer reads.Wait()
	for _, r := range routes() {
		path, _, _ := strings.Cut(r.path, "?")
		group := &requests
		if path == "/v3/kv/range" || path == "/api/keys" {
			group = &reads
		}
		group.Go(func() {
			request := must(http.NewRequestWithContext(ctx, r.method, base+r.path, strings.NewReader(r.body)))
			request.Header.Set("Content-Type", "application/json")
			if response, err := transport.RoundTrip(request); err == nil {
				defer response.Body.Close()
				body, _ := io.ReadAll(response.Body) // a stream ends with ctx
				f.check(address, path, body)
			}
		})
	}
}

// tryNATS subscribes to all subjects at an address.
func (f *findings) tryNATS(ctx context.Context, address string) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	fmt.Fprint(conn, "CONNECT {\"headers\": true}\r\nSUB > 1\r\n")
	received, _ := io.ReadAll(conn)
	f.check(address, "NATS", received)
}
