package console

import (
	"context"
	"fmt"
	"net/http"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/services/api"
)

const keysPerPage = 100

// entry is one revision of a key. Revisions and lease IDs are JSON strings, because JavaScript would round
// 64-bit numbers.
type entry struct {
	Key      shown  `json:"key"`
	Value    *shown `json:"value,omitempty"`
	Revision int64  `json:"revision,string"`
	Created  int64  `json:"created,string"`
	Version  int64  `json:"version"`
	Lease    string `json:"lease,omitempty"`
	Deleted  bool   `json:"deleted,omitempty"`
	Editable bool   `json:"editable,omitempty"`
	// ReadAt is the revision at which a value that is cut was read, or 0 for the present; see wholeValue.
	ReadAt int64 `json:"readAt,string,omitempty"`
}

func entryOf(kv *mvccpb.KeyValue) entry {
	e := entry{Key: showKey(kv.GetKey()), Revision: kv.GetModRevision(), Created: kv.GetCreateRevision(), Version: kv.GetVersion()}
	if kv.GetLease() != 0 {
		e.Lease = fmt.Sprintf("%x", uint64(kv.GetLease()))
	}
	return e
}

// readable returns the parts of the request's prefix that the viewer may read, from the key from on.
func (c console) readable(ctx context.Context, r *http.Request, from []byte) ([]api.Range, error) {
	prefix, err := keyParameter(r, "prefix")
	if err != nil {
		return nil, err
	}
	viewer, err := c.Viewer(ctx)
	return within(viewer.Readable, prefix, from), err
}

// keys lists one page of a prefix. The reads are serializable, so that they work without a quorum.
func (c console) keys(ctx context.Context, r *http.Request) (any, error) {
	from, err := keyParameter(r, "from")
	if err != nil {
		return nil, err
	}
	parts, err := c.readable(ctx, r, from)
	if err != nil {
		return nil, err
	}
	page := struct {
		Keys []entry `json:"keys"`
		// Count includes the keys of later pages.
		Count int64 `json:"count"`
	}{Keys: []entry{}}
	for _, part := range parts {
		space := int64(keysPerPage - len(page.Keys))
		response, err := pb.NewKVClient(c.Conn).Range(ctx, &pb.RangeRequest{
			Key: []byte(part.Key), RangeEnd: []byte(part.End), Limit: space, CountOnly: space == 0, KeysOnly: true, Serializable: true,
		})
		if err != nil {
			return nil, err
		}
		page.Count += response.GetCount()
		for _, kv := range response.GetKvs() {
			page.Keys = append(page.Keys, entryOf(kv))
		}
	}
	return page, nil
}
