package console

import (
	"context"
	"net/http"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/cluster/history"
)

const (
	// keysPerPreview is the number of diffs on a page.
	keysPerPreview = 16
	// current is the revision with which a read gets the current value.
	current = 0
)

// comparison is a key with two of its values. A value is nil if the key did not exist.
type comparison struct {
	Key    shown  `json:"key"`
	Before *shown `json:"before,omitempty"`
	After  *shown `json:"after,omitempty"`
}

// compare hides both values if one is a Secret, unless reveal is set.
func compare(key []byte, before, after *mvccpb.KeyValue, reveal bool) comparison {
	c := comparison{Key: showKey(key)}
	if before != nil {
		c.Before = new(showValue(before.GetValue(), reveal))
	}
	if after != nil {
		c.After = new(showValue(after.GetValue(), reveal))
	}
	if before != nil && after != nil && (c.Before.Hidden || c.After.Hidden) { // the other may be a mistyped copy
		c.Before.Text, c.Before.Hidden, c.After.Text, c.After.Hidden = "", true, "", true
	}
	return c
}

// revision returns one page of what a change did to the readable keys of a prefix, after the number of keys in the
// parameter skip.
func (c console) revision(ctx context.Context, r *http.Request) (any, error) {
	skip, err := numberParameter(r, "skip")
	if err != nil {
		return nil, err
	}
	revision, ranges, err := c.revisionParameters(ctx, r)
	if err != nil {
		return nil, err
	}
	page := struct {
		Keys []comparison `json:"keys"`
		More bool         `json:"more"`
	}{Keys: []comparison{}}
	past := c.past()
	parts, err := history.Find(ctx, past, ranges, revision)
	if err != nil {
		return nil, explainPast(err)
	}
	for _, part := range parts {
		for event, err := range part.Events(ctx, past) {
			switch {
			case err != nil:
				return nil, explainPast(err)
			case skip > 0:
				skip--
				continue
			case len(page.Keys) == keysPerPreview:
				page.More = true
				return page, nil
			}
			key := event.GetKv().GetKey()
			before, err := c.readKey(ctx, key, event.GetKv().GetModRevision()-1)
			if err != nil {
				return nil, err
			}
			page.Keys = append(page.Keys, compare(key, before, history.After(event), r.URL.Query().Has("reveal")))
		}
	}
	return page, nil
}

// revisionParameters returns the parameter revision, and the readable parts of the parameter prefix.
func (c console) revisionParameters(ctx context.Context, r *http.Request) (int64, []api.Range, error) {
	revision, err := numberParameter(r, "revision")
	if err != nil || revision == 0 {
		return 0, nil, status.Error(codes.InvalidArgument, "query parameter revision must be a positive number")
	}
	parts, err := c.readable(ctx, r, nil)
	return revision, parts, err
}
