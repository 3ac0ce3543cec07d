// Package v2keys looks for keys of etcd's v2 API, which a migration does not copy.
package v2keys

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

const (
	// v2Timeout limits the wait for a member's v2 keys. Its advertised URL may not be reachable.
	v2Timeout = 5 * timing.T
	// v2ListingBytesMax limits a listing. A larger one counts as unreadable, and so as not empty.
	v2ListingBytesMax = 16 << 20

	v2Remedy = "or accept the loss of all v2 keys with --discard-v2-keys"
)

// Source is an etcd to check. Timeout limits the wait for one URL.
type Source struct {
	Client  *connect.Client
	Log     *slog.Logger
	Timeout time.Duration
}

// v2Answer is what one URL of the source says about the v2 API.
type v2Answer struct {
	served bool
	// key is any key in the listing, or "".
	key string
	// err is why the keys could not be listed if served is set, and otherwise why there is no answer.
	err error
}

// Check refuses a source with keys of the v2 API at the result of URLs. For a cutover it refuses any
// source that serves the API: the fence does not stop v2 writes, and a listing omits hidden keys.
func (s Source) Check(ctx context.Context, urls []string, cutover bool) error {
	answers := make([]v2Answer, len(urls))
	var group sync.WaitGroup
	for i, url := range urls {
		group.Go(func() { answers[i] = s.askV2(ctx, url) })
	}
	group.Wait()
	var unanswered []string
	for i, a := range answers {
		const serves = "the source serves etcd's v2 API at %s, whose keys are not migrated"
		switch {
		case a.key != "":
			return fmt.Errorf(serves+", and has such keys, for example %q: copy them to v3 keys and delete them, %s", urls[i], a.key, v2Remedy)
		case a.served && a.err != nil:
			return fmt.Errorf(serves+" and cannot be listed (%w): restart its members without --enable-v2, %s", urls[i], a.err, v2Remedy)
		case a.served && cutover:
			return fmt.Errorf(serves+". It lists none, but hides names that start with _, and the fence does not stop v2 writes: "+
				"restart its members without --enable-v2, %s", urls[i], v2Remedy)
		case a.served:
			s.Log.Warn("the source serves etcd's v2 API, so the cutover needs --discard-v2-keys or a restart "+
				"without --enable-v2", "url", urls[i])
		case a.err != nil:
			unanswered = append(unanswered, fmt.Sprintf("%s: %v", urls[i], a.err))
		}
	}
	if !cutover {
		s.Log.Warn("keys of etcd's v2 API are not migrated, and cannot be seen on a member " +
			"that no longer serves that API")
	}
	switch reasons := strings.Join(unanswered, "; "); {
	case len(unanswered) == len(urls):
		return fmt.Errorf("cannot check the source for keys of etcd's v2 API (%s): add a member's HTTP client URL to --from, %s", reasons, v2Remedy)
	case reasons != "":
		s.Log.Warn("some URLs of the source could not be checked for etcd's v2 API", "error", reasons)
	}
	return nil
}

// URLs returns the URLs at which the source may serve the v2 API, which each member enables by
// itself. It returns none for a release without that API.
func (s Source) URLs(ctx context.Context, endpoints []string) ([]string, error) {
	status, err := connect.Call(ctx, s.Log, "read the source's version",
		pb.NewMaintenanceClient(s.Client).Status, &pb.StatusRequest{})
	if err != nil || !strings.HasPrefix(status.GetVersion(), "3.4.") && !strings.HasPrefix(status.GetVersion(), "3.5.") {
		return nil, err
	}
	list, err := connect.Call(ctx, s.Log, "list the source's members",
		pb.NewClusterClient(s.Client).MemberList, &pb.MemberListRequest{})
	urls := slices.Clone(endpoints)
	for _, member := range list.GetMembers() {
		urls = append(urls, member.GetClientURLs()...)
	}
	slices.Sort(urls)
	return slices.Compact(urls), err
}

func (s Source) askV2(ctx context.Context, url string) v2Answer {
	ctx, cancel := context.WithTimeout(ctx, min(s.Timeout, s.Client.Wait(v2Timeout)))
	defer cancel()
	response, err := s.Client.Get(ctx, url, "/v2/keys/?recursive=true")
	if err != nil {
		return v2Answer{err: err}
	}
	defer func() { _ = response.Body.Close() }() // read-only
	switch code := response.StatusCode; code {
	case http.StatusNotFound:
		return v2Answer{}
	case http.StatusOK:
		var listing struct{ Node v2Node }
		err := json.NewDecoder(io.LimitReader(response.Body, v2ListingBytesMax)).Decode(&listing)
		return v2Answer{served: true, key: listing.Node.anyKey(), err: err}
	default:
		return v2Answer{served: code == http.StatusUnauthorized, err: errors.New(response.Status)}
	}
}

// v2Node is a key or a directory in a listing.
type v2Node struct {
	Key   string
	Dir   bool
	Nodes []v2Node
}

func (n v2Node) anyKey() string {
	if !n.Dir {
		return n.Key
	}
	for _, child := range n.Nodes {
		if key := child.anyKey(); key != "" {
			return key
		}
	}
	return ""
}
