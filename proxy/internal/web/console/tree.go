package console

import (
	"bytes"
	"context"
	"net/http"
	"time"
	"unicode"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/cluster/history"
)

const (
	// keysPerRead is how many names one read of a listing fetches. A folder with more is skipped and counted.
	keysPerRead = 1000
	// sizeTimeout limits the time for the sizes of one page. Those that are missing then stay empty.
	sizeTimeout = 10 * time.Second
)

// child is a key, or a folder: all keys that are equal up to the next '/' after the listed prefix.
type child struct {
	Key shown `json:"key"`
	// Name is Key without the folders above it.
	Name   shown `json:"name"`
	Folder bool  `json:"folder,omitempty"`
	Keys   int64 `json:"keys"`
	// Bytes is the size of a key's value, or the estimated size of a folder's stored revisions.
	Bytes *int64 `json:"bytes,omitempty"`

	path []byte
}

// listing is one page of the children of a prefix.
type listing struct {
	Children []child `json:"children"`
	// Count is the number of keys in this and later pages, and Next the parameter from of the next one.
	Count int64  `json:"count"`
	Next  string `json:"next,omitempty"`

	prefix []byte
}

// tree lists the keys and folders directly below a prefix. It counts only keys that the viewer may read.
func (c console) tree(ctx context.Context, r *http.Request) (any, error) {
	prefix, err := keyParameter(r, "prefix")
	if err != nil {
		return nil, err
	}
	from, err := keyParameter(r, "from")
	if err != nil {
		return nil, err
	}
	viewer, err := c.Viewer(ctx)
	if err != nil {
		return nil, err
	}
	page := &listing{Children: []child{}, prefix: prefix}
	for _, part := range within(viewer.Readable, prefix, from) {
		if err := c.scan(ctx, page, part); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, sizeTimeout)
	defer cancel()
	c.sizeValues(ctx, page)
	if viewer.Root {
		c.sizeFolders(ctx, page)
	}
	return page, nil
}

// scan adds a range of keys to the page. The number of reads depends on the children, not on the keys below them.
func (c console) scan(ctx context.Context, page *listing, part api.Range) error {
	read := func(r api.Range, countOnly bool) (*pb.RangeResponse, error) {
		return pb.NewKVClient(c.Conn).Range(ctx, &pb.RangeRequest{
			Key: []byte(r.Key), RangeEnd: []byte(r.End), Limit: keysPerRead, KeysOnly: true, CountOnly: countOnly, Serializable: true,
		})
	}
	for first := true; part.End == openEnd || part.Key < part.End; first = false {
		response, err := read(part, page.Next != "")
		if first {
			page.Count += response.GetCount()
		}
		kvs := response.GetKvs()
		if page.add(kvs); page.Next != "" || !response.GetMore() {
			return err
		}
		part.Key = string(kvs[len(kvs)-1].GetKey()) + "\x00"
		if last := &page.Children[len(page.Children)-1]; last.Folder {
			for _, rest := range within(api.Ranges{part}, last.path, nil) {
				if response, err = read(rest, true); err != nil {
					return err
				}
				last.Keys += response.GetCount()
			}
			part.Key = history.Prefix(string(last.path)).End
		}
	}
	return nil
}

// add adds keys, which follow all earlier ones, until the page is full.
func (l *listing) add(kvs []*mvccpb.KeyValue) {
	for _, kv := range kvs {
		path, start := kv.GetKey(), max(1, len(l.prefix)) // a leading '/' is not a folder of its own
		slash := bytes.IndexByte(path[start:], '/')
		if slash >= 0 {
			path = path[:start+slash+1]
		}
		switch n := len(l.Children); {
		case n > 0 && bytes.Equal(l.Children[n-1].path, path):
			l.Children[n-1].Keys++
		case n == keysPerPage:
			l.Next = showKey(path).ID
			return
		default:
			name := path[bytes.LastIndexByte(l.prefix, '/')+1:]
			l.Children = append(l.Children, child{
				Key:  showKey(path),
				Name: show(name, keyBytesMax, unicode.IsGraphic), Folder: slash >= 0, Keys: 1, path: path,
			})
		}
	}
}

// sizeValues reads one value at a time, which limits its memory.
func (c console) sizeValues(ctx context.Context, page *listing) {
	for i, key := range page.Children {
		if !key.Folder {
			response, _ := pb.NewKVClient(c.Conn).Range(ctx, &pb.RangeRequest{Key: key.path, Serializable: true}) // sizes are optional
			for _, kv := range response.GetKvs() {
				page.Children[i].Bytes = new(int64(len(kv.GetValue())))
			}
		}
	}
}

// sizeFolders measures the whole prefix once. That yields only the largest groups and also splits keys at
// ':', so it measures the remaining folders one by one.
func (c console) sizeFolders(ctx context.Context, page *listing) {
	measure := func(prefix []byte) *statusv1.StorageResponse {
		response, _ := statusv1.NewUsageClient(c.Conn).Storage(ctx, &statusv1.StorageRequest{Prefix: prefix, Depth: 1}) // sizes are optional
		return response
	}
	var groups map[string]*statusv1.PrefixStorage
	for i, folder := range page.Children {
		if !folder.Folder {
			continue
		}
		if groups == nil {
			groups = map[string]*statusv1.PrefixStorage{}
			for _, group := range measure(page.prefix).GetPrefixes() {
				groups[string(group.GetPrefix())] = group
			}
		}
		group := groups[string(folder.path)]
		if group == nil || len(folder.path) == len(page.prefix)+1 { // groups do not end at a leading '/'
			group = measure(folder.path).GetTotal()
		}
		if group != nil {
			page.Children[i].Bytes = new(group.GetBytes())
		}
	}
}
