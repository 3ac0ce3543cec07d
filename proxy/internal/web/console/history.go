package console

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/status"

	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

const (
	revisionsPerPage = 10
	// searchTimeout limits the search for a key's deletion, which needs a watch-hub.
	searchTimeout = 10 * time.Second
	// progressInterval is how often the search asks whether its watch has caught up.
	progressInterval = 50 * time.Millisecond
)

// historyPage is one page of a key's revisions, newest first.
type historyPage struct {
	Key       shown   `json:"key"`
	Revisions []entry `json:"revisions"`
	// Compacted is set if older revisions are gone, and More if they are on the next page.
	Compacted bool   `json:"compacted"`
	More      bool   `json:"more"`
	Lease     *lease `json:"lease,omitempty"`
	// Deletions maps each of Revisions that created the key again to the deletion before it.
	Deletions map[int64]string `json:"deletions,omitempty"`
	// Deleted is the revision that deleted the key after Revisions, and SearchError why a deletion is unknown.
	Deleted     int64  `json:"deleted,string,omitempty"`
	SearchError string `json:"searchError,omitempty"`
}

// history lists the revisions of a key, from the parameter revision or the present back to the last
// compaction. If the key did not exist then, it starts at the deletion before. The contents of
// Secrets need the parameter reveal.
func (c console) history(ctx context.Context, r *http.Request) (any, error) {
	key, err := keyParameter(r, "key")
	if err != nil {
		return nil, err
	}
	page := historyPage{Key: showKey(key), Revisions: []entry{}, Deletions: map[int64]string{}}
	revision, _ := strconv.ParseInt(r.URL.Query().Get("revision"), 10, 64) // a missing or invalid value means the current revision
	for page.More = true; page.More && len(page.Revisions) <= revisionsPerPage; {
		response, err := pb.NewKVClient(c.Conn).Range(ctx, &pb.RangeRequest{Key: key, Revision: revision, Serializable: true})
		if page.Compacted = errors.Is(err, rpctypes.ErrGRPCCompacted); err != nil && !page.Compacted {
			return nil, err
		}
		page.More = false
		for _, kv := range response.GetKvs() {
			e := entryOf(kv)
			e.Value = new(showValue(kv.GetValue(), r.URL.Query().Has("reveal")))
			e.Editable = c.Writes && whyNotEditable(kv.GetValue()) == ""
			if e.Value.Cut {
				e.ReadAt = max(revision, 0)
			}
			if revision <= 0 && kv.GetLease() != 0 {
				page.Lease = new(c.lease(ctx, kv.GetLease(), false))
			}
			page.Revisions, page.More, revision = append(page.Revisions, e), e.Version > 1, e.Revision-1
		}
		if len(page.Revisions) > 0 && !page.More && !page.Compacted { // the key may have existed before
			deleted, err := c.previousChange(ctx, key, revision)
			page.SearchError = status.Convert(err).Message()
			if deleted > 0 {
				page.Deletions[revision+1] = strconv.FormatInt(deleted, 10)
				page.More, revision = true, deleted-1
			}
		}
		if len(page.Revisions) == 0 && page.Deleted == 0 && !page.Compacted {
			if revision <= 0 {
				revision = response.GetHeader().GetRevision()
			}
			page.Deleted, err = c.lastDeletion(ctx, key, revision)
			page.SearchError, page.More, revision = status.Convert(err).Message(), page.Deleted > 0, page.Deleted-1
		}
	}
	return page, nil
}

// times lists the changes of a key between the parameters oldest and newest, for one page of its history.
// It is a request of its own because it needs a quorum.
func (c console) times(ctx context.Context, r *http.Request) (any, error) {
	key, err := keyParameter(r, "key")
	if err != nil {
		return nil, err
	}
	oldest, err := numberParameter(r, "oldest")
	if err != nil {
		return nil, err
	}
	newest, err := numberParameter(r, "newest")
	if err != nil {
		return nil, err
	}
	const limit = 2*revisionsPerPage + 1 // a deletion may precede and follow each revision
	listed, err := historyv1.NewHistoryClient(c.Conn).ListChanges(ctx, &historyv1.ListChangesRequest{
		Key: key, MinRevision: oldest, MaxRevision: newest, Limit: limit,
	})
	changes := []summary{}
	for _, change := range listed.GetChanges() {
		changes = append(changes, summaryOf(change))
	}
	return changes, err
}

// previousChange returns the last revision up to until that changed the key, or 0 if the history has
// none. It needs a quorum, and gives up soon because the rest of the page does not.
func (c console) previousChange(ctx context.Context, key []byte, until int64) (int64, error) {
	const timeout = 2 * timing.T
	ctx, cancel := context.WithTimeout(ctx, c.Timing().Of(timeout))
	defer cancel()
	listed, err := historyv1.NewHistoryClient(c.Conn).ListChanges(ctx,
		&historyv1.ListChangesRequest{Key: key, MaxRevision: until, Limit: 1})
	if len(listed.GetChanges()) == 0 {
		return 0, err
	}
	return listed.GetChanges()[0].GetRevision(), nil
}

// lastDeletion returns the last revision up to until that deleted the key, or 0 if the history has none.
func (c console) lastDeletion(ctx context.Context, key []byte, until int64) (deleted int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	for from := int64(1); from > 0 && err == nil; {
		deleted, from, err = c.replayDeletions(ctx, key, from, until)
	}
	return deleted, err
}

// replayDeletions watches a key's past. It returns the last deletion, or the compact revision if from is older.
func (c console) replayDeletions(ctx context.Context, key []byte, from, until int64) (deleted, compacted int64, _ error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := c.watch(ctx, &pb.WatchCreateRequest{
		Key: key, StartRevision: from, Filters: []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NOPUT},
	})
	if err != nil {
		return 0, 0, err
	}
	for {
		response, err := stream.Recv()
		switch {
		case err != nil || response.GetCompactRevision() > from:
			return 0, response.GetCompactRevision(), err
		case response.GetCanceled():
			return 0, 0, watchEnded(response)
		case response.GetCreated():
			go requestProgress(ctx, stream)
		case len(response.GetEvents()) == 0 && response.GetHeader().GetRevision() >= until:
			return deleted, 0, nil
		}
		for _, event := range response.GetEvents() {
			if event.GetKv().GetModRevision() > until {
				return deleted, 0, nil
			}
			deleted = event.GetKv().GetModRevision()
		}
	}
}

// requestProgress repeats its request until ctx ends, because a watch that is catching up may ignore it.
func requestProgress(ctx context.Context, stream pb.Watch_WatchClient) {
	request := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}
	for clock.Pause(ctx, progressInterval) == nil {
		_ = stream.Send(request) // Recv reports the error
	}
}
